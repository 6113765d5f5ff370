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
func (a load) min(b load) load    { return load{min(a.updates, b.updates), min(a.bytes, b.bytes)} }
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
	// A delay is fixed if steadyRounds rounds have a similar latency, although the cluster's throughput has fallen.
	// After maxLateRounds, the replica follows any latency of ordering.
	steadyRounds, maxLateRounds = 5, 12
	// leastShare is how many updates a replica admits in a round with the smallest window and its reserve.
	leastShare = 10
	// saturated is the utilization of the application from which a longer target would only lengthen its queue.
	saturated = 0.6
	// fixedFactor is the target as a multiple of a fixed delay.
	fixedFactor = 3
	// maxTarget is a third of the default timeout of clients.
	maxTarget = 10 * time.Second
	// agePeriod is the least time for which an unused window is kept. It is kept for at most twice as long.
	agePeriod = 30 * time.Second
)

// Target returns the time within which admitted updates should have their results, for a value of timing.retransmit.
// With the presets, it exceeds what a Byzantine leader was found to achieve, and ends before clients retry.
func Target(retransmit time.Duration) time.Duration { return 550*time.Millisecond + retransmit/2 }

// Cluster is what a replica observes of the work of all origins.
type Cluster struct {
	Share     float64       // updates that have been executed so far, divided by the number of replicas
	PerCall   time.Duration // the time that a call of the application takes regardless of its records
	PerShare  time.Duration // the application's other time, for one update of each replica
	PerUpdate time.Duration // the same for one update
	Applying  time.Duration // the recent time from the execution of an ordinal to its results
}

// window decides how much work may be in flight. It is deterministic, and not safe for concurrent use.
//
// Every replica that shares a queue closes its window while that queue is too long. The latency then falls, and the
// throughput stays. If the throughput falls instead, the latency has another cause, such as a slower disk or a
// Byzantine leader, and raises the target.
type window struct {
	limit     load
	halfShare int           // half of the updates that the average replica finishes within the target
	base      time.Duration // see Target
	cluster   Cluster
	fixed     time.Duration // the last delay that was found to be fixed
	raised    time.Duration // the target for it
	period    time.Time     // the start of the current agePeriod
	used      load          // the most that was in flight with a batch that finished in it

	// A round ends when a batch that was admitted in it finishes.
	began     time.Time
	sum       time.Duration // of its latencies
	count     int
	finished  int64                       // the cost of its batches
	share     float64                     // cluster.Share at its start
	latencies [steadyRounds]time.Duration // the means of the last rounds, the newest first
	proven    [steadyRounds]int           // the most own updates that finished per base, in this round and the last
	streak    int                         // consecutive rounds that were late if positive, or in time if negative
	busy      busyPeriod
}

// busyPeriod describes the rounds since the latency was last well below the target.
type busyPeriod struct {
	inFlight load       // the largest
	cluster  throughput // of the average replica, in updates
	own      throughput // in bytes, because other origins can change the number of updates at will
}

// throughput is a moving average per second, and its maximum, which decays.
type throughput struct{ recent, peak float64 }

func (t *throughput) add(amount float64, length, memory time.Duration) {
	t.recent += (amount - t.recent*length.Seconds()) / (length + memory).Seconds()
	t.peak = max(t.recent, t.peak*0.99)
}

func (t *throughput) fallen() bool { return t.recent < 0.6*t.peak }

func (w *window) target() time.Duration {
	base := w.base - min(w.cluster.Applying, tickAllowance)
	return max(base, min(max(base/2+callsPerTarget*w.cluster.PerCall, w.raised), maxTarget))
}

// ownTarget is shorter than the target while this replica has far more than the average share of a busy application.
// It then yields to replicas that want more, before they take it for a flooding origin.
func (w *window) ownTarget() time.Duration {
	target := w.target()
	if w.cluster.Applying > target/2 && w.limit.updates > 3*w.halfShare {
		return target - w.base/5
	}
	return target
}

// age gives up the part of the window that a whole period has not confirmed. Later updates may cost much more.
func (w *window) age(now time.Time) {
	switch elapsed := now.Sub(w.period); {
	case elapsed < agePeriod:
		return
	case elapsed < 2*agePeriod:
		w.period = w.period.Add(agePeriod)
	default:
		w.period, w.used = now, load{}
	}
	most := w.used.times(maxGrowth + 1).max(firstWindow) // at least what finish derives from that work
	w.limit, w.halfShare, w.used = w.limit.min(most), min(w.halfShare, most.updates), load{}
	for i := range w.proven {
		w.proven[i] = min(w.proven[i], most.updates)
	}
}

// justified limits a number of updates that derives from the work of all origins. Their updates may be much cheaper
// than this replica's, and a Byzantine origin chooses how many there are.
func (w *window) justified(updates int) int {
	return min(updates, maxGrowth*max(slices.Max(w.proven[:]), leastWindow.updates))
}

// finish records a batch that has its results. If work k was in flight with it, and it took d, then this replica
// finishes at least k/d per unit of time.
func (w *window) finish(batch, inFlight load, admitted, now time.Time) {
	w.age(now)
	w.used = w.used.max(inFlight)
	took := max(now.Sub(admitted), time.Microsecond)
	// A few quick updates show a rate too. Without it, a lightly loaded replica would lose its share to a sudden flood.
	rate := inFlight.times(float64(w.base) / float64(max(took, w.latencies[0])))
	w.proven[0] = max(w.proven[0], rate.min(inFlight.max(firstWindow)).updates)
	target := w.ownTarget()
	factor := min(float64(target)/float64(took), maxGrowth)
	switch {
	case factor >= 1: // the window does not shrink, because little may have been submitted
		// One quick batch among slow ones must not cause a burst.
		factor = max(1, min(factor, float64(target)/float64(max(took, w.latencies[0]))))
		if w.streak <= -2 && target == w.target() {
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
	// The replica whose results come a little later than the others' would otherwise yield its whole share to them.
	w.limit.updates = max(w.limit.updates, w.justified(w.halfShare))
	if each := w.cluster.PerUpdate; each > 0 { // a few costly updates are in time, but a window of them would not be
		w.limit.updates = min(w.limit.updates, max(firstWindow.updates, int(min(2*target/each, math.MaxInt32))))
	}
	w.sum, w.count, w.busy.inFlight = w.sum+took, w.count+1, w.busy.inFlight.max(inFlight)
	if w.finished += batch.cost(); !admitted.Before(w.began) {
		w.endRound(w.sum/time.Duration(w.count), now.Sub(w.began), w.cluster.Share-w.share)
		w.began, w.sum, w.count, w.finished, w.share = now, 0, 0, 0, w.cluster.Share
	}
}

// endRound records a round of some length, in which the average replica has finished share updates.
func (w *window) endRound(latency, length time.Duration, share float64) {
	copy(w.proven[1:], w.proven[:])
	w.proven[0] = 0
	copy(w.latencies[1:], w.latencies[:])
	if w.latencies[0] = latency; latency > w.target() {
		w.streak = max(w.streak, 0) + 1
	} else {
		w.streak = max(min(w.streak, 0)-1, -2)
	}
	span := min(w.base, w.target())
	w.halfShare = int(share * float64(span) / float64(max(length, span)) / 2)
	if b := &w.busy; latency < w.target()*3/4 {
		*b = busyPeriod{}
	} else {
		b.cluster.add(share, length, latency)
		b.own.add(float64(w.finished), length, latency)
	}
	w.adaptTarget(share)
}

func (w *window) adaptTarget(share float64) {
	least, most := slices.Min(w.latencies[:]), slices.Max(w.latencies[:])
	// The application's fixed delay is in PerCall.
	inOrdering := 2*w.cluster.Applying < least
	b := &w.busy
	throttled := b.cluster.fallen() && b.own.fallen() && b.cluster.recent*w.cluster.PerShare.Seconds() < saturated
	// Only calls of very few updates can hide a fixed delay from PerCall.
	unmeasured := b.cluster.recent*least.Seconds() <= leastShare/2
	switch {
	case w.streak > 0 && most < least*3/2 && inOrdering && throttled,
		w.streak >= maxLateRounds && share <= leastShare && (inOrdering || unmeasured):
		w.raise(least, fixedFactor*least)
	case w.streak >= maxLateRounds && inOrdering:
		w.raise(least, least*3/2) // no more, because it may be another replica's queue
	case w.latencies[0] > min(w.fixed*3/2, w.raised):
		// A queue has filled the raised target. If it stayed, the other replicas would take it for a fixed delay.
		w.raised -= w.raised / 8
	default:
		w.raised = min(w.raised, fixedFactor*most)
	}
}

// raise accepts a delay as fixed, and reopens the window.
func (w *window) raise(delay, target time.Duration) {
	if delay < maxTarget {
		w.limit = w.limit.max(w.busy.inFlight)
	}
	w.fixed, w.raised, w.streak, w.busy = delay, min(target, maxTarget), 0, busyPeriod{}
}
