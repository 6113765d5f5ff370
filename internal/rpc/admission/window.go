package admission

import (
	"math"
	"slices"
	"time"
)

// load is an amount of work. Updates or bytes of payload can be the bottleneck, so each has a limit.
type load struct{ updates, bytes int }

func (a load) plus(b load) load   { return load{a.updates + b.updates, a.bytes + b.bytes} }
func (a load) minus(b load) load  { return load{a.updates - b.updates, a.bytes - b.bytes} }
func (a load) max(b load) load    { return load{max(a.updates, b.updates), max(a.bytes, b.bytes)} }
func (a load) below(b load) bool  { return a.updates < b.updates && a.bytes < b.bytes }
func (a load) within(b load) bool { return a.updates <= b.updates && a.bytes <= b.bytes }

func (a load) times(factor float64) load {
	const most = 1 << 29 // sums fit 32 bits
	return load{int(min(float64(a.updates)*factor+0.5, most)), int(min(float64(a.bytes)*factor, most))}
}

var (
	// firstWindow applies until something has been measured.
	firstWindow = load{64, 256 << 10}
	// leastWindow guarantees progress.
	leastWindow = load{2, 4 << 10}
)

const (
	// maxGrowth is the factor by which the window may exceed the work that has been seen to finish in time.
	maxGrowth = 4
	// probeGrowth is the least factor after two rounds in time. A fixed delay may be just below the target.
	probeGrowth = 1.25
	// callsPerTarget lets an application spend three quarters of its time on records, however slow its calls are. An
	// update waits for two calls.
	callsPerTarget = 8
	// A delay is fixed if steadyRounds late rounds have almost the same latency, and the other replicas have closed their
	// windows too. After maxLateRounds, the replica follows any latency of ordering.
	steadyRounds, maxLateRounds = 5, 12
	// fixedFactor is the target as a multiple of a fixed delay.
	fixedFactor = 3
	// maxTarget is a third of the default timeout of clients.
	maxTarget = 10 * time.Second
)

// Target returns the time within which admitted updates should have their results, for a value of timing.retransmit.
// With the presets, it exceeds what a Byzantine leader was found to achieve, and ends before clients retry.
func Target(retransmit time.Duration) time.Duration { return 500*time.Millisecond + retransmit*2/5 }

// Cluster is what a replica observes of the work of all origins.
type Cluster struct {
	Share    float64       // updates that have been executed so far, divided by the number of replicas
	PerCall  time.Duration // the time that a call of the application takes regardless of its records
	Applying time.Duration // the recent time from the execution of an ordinal to its results
}

// window decides how much work may be in flight. It is deterministic, and not safe for concurrent use.
//
// Every replica that shares a queue closes its window while that queue is too long, so the latency soon falls. A
// latency that does not fall has another cause, such as a slower disk or a Byzantine replica, and raises the target.
type window struct {
	limit   load
	base    time.Duration // see Target
	cluster Cluster
	fixed   time.Duration // the last delay that was found to be fixed
	raised  time.Duration // the target for it

	// A round ends when a batch that was admitted in it finishes.
	began     time.Time
	sum       time.Duration // of its latencies
	count     int
	updates   int                         // of this window that have finished in it
	share     float64                     // cluster.Share at its start
	closed    int                         // late rounds in which a shrunken window still had half of an equal share
	latencies [steadyRounds]time.Duration // the means of the last rounds, the newest first
	streak    int                         // consecutive rounds that were late if positive, or in time if negative
	before    load                        // the largest work in flight since the last round in time
}

func (w *window) target() time.Duration {
	return max(w.base, min(max(w.base/2+callsPerTarget*w.cluster.PerCall, w.raised), maxTarget))
}

// finish records a batch that has its results. If work k was in flight with it, and it took d, then this replica
// finishes at least k/d per unit of time.
func (w *window) finish(updates int, inFlight load, admitted, now time.Time) {
	took := max(now.Sub(admitted), time.Microsecond)
	factor := min(float64(w.target())/float64(took), maxGrowth)
	switch {
	case factor >= 1: // the window does not shrink, because little may have been submitted
		// One quick batch among slow ones must not cause a burst.
		factor = max(1, min(factor, float64(w.target())/float64(max(took, w.latencies[0]))))
		if w.streak <= -2 {
			factor = max(factor, probeGrowth)
		}
		factor += 0.5 / math.Sqrt(float64(inFlight.updates)) // small windows catch up with large ones
		w.limit = w.limit.max(inFlight.times(factor).plus(load{1, leastWindow.bytes}))
	case w.streak == 2:
		w.limit = inFlight.times(factor * 3 / 4).max(leastWindow)
	case w.streak > 2:
		w.limit = inFlight.times(factor / 2).max(leastWindow)
	default:
		w.limit = inFlight.times(factor).max(leastWindow)
	}
	w.updates += updates
	if w.sum, w.count, w.before = w.sum+took, w.count+1, w.before.max(inFlight); !admitted.Before(w.began) {
		w.endRound(w.sum/time.Duration(w.count), inFlight.updates-updates < max(w.before.updates/4, leastWindow.updates))
		w.began, w.sum, w.count, w.updates, w.share = now, 0, 0, 0, w.cluster.Share
	}
}

func (w *window) endRound(latency time.Duration, shrunken bool) {
	copy(w.latencies[1:], w.latencies[:])
	if w.latencies[0] = latency; latency > w.target() {
		w.streak = max(w.streak, 0) + 1
	} else {
		w.streak, w.before = max(min(w.streak, 0)-1, -2), load{}
	}
	if w.streak <= 2 {
		w.closed = 0
	} else if shrunken && float64(2*w.updates) >= w.cluster.Share-w.share {
		w.closed++
	}
	least, most := slices.Min(w.latencies[:]), slices.Max(w.latencies[:])
	// All replicas together keep the application's queue steady at about the target. Its fixed delay is in PerCall.
	inOrdering := 2*w.cluster.Applying < least
	switch {
	case w.closed >= 2 && w.streak >= steadyRounds && (most < least*5/4 && inOrdering || w.streak >= maxLateRounds):
		w.raise(least, fixedFactor*least)
	case w.streak >= maxLateRounds && inOrdering:
		w.raise(least, least*3/2) // no more, because it may be another replica's queue
	case latency > min(w.fixed*3/2, w.raised):
		// A queue has filled the raised target. If it stayed, the other replicas would take it for a fixed delay.
		w.raised -= w.raised / 8
	default:
		w.raised = min(w.raised, fixedFactor*most)
	}
}

// raise accepts a delay as fixed, and reopens the window.
func (w *window) raise(delay, target time.Duration) {
	if delay < maxTarget {
		w.limit = w.limit.max(w.before)
	}
	w.fixed, w.raised, w.streak, w.before = delay, min(target, maxTarget), 0, load{}
}
