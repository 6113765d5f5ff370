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
	// firstWindow applies until something has been measured, and again after an overload.
	firstWindow = load{64, 256 << 10}
	// leastWindow guarantees progress.
	leastWindow = load{2, 4 << 10}
)

const (
	// maxGrowth is the factor by which the window may exceed the work that has been seen to finish in time.
	maxGrowth = 4
	// callsPerTarget lets an application spend three quarters of its time on records, however slow its calls are. An
	// update waits for two calls.
	callsPerTarget = 8
	// shortQueue is for how many updates a batch may wait without a sign of overload. Repeated pauses of an almost idle
	// application look like single costly updates.
	shortQueue = 4
	// keptRounds is for how many rounds measurements are kept.
	keptRounds = 5
	// maxTarget is a third of the default timeout of clients.
	maxTarget = 10 * time.Second
	// agePeriod is how long a reduced window outlasts an overload. A large, unused one is kept for up to two periods.
	agePeriod = 30 * time.Second
)

// Target returns the least time within which admitted updates should have their results, for a value of
// timing.retransmit. With the presets, it ends before clients retry.
func Target(retransmit time.Duration) time.Duration { return 550*time.Millisecond + retransmit/2 }

// Speed is the application's recent speed, with the updates of all origins.
type Speed struct {
	PerCall   time.Duration // the time that a call takes regardless of its records
	PerUpdate time.Duration // the other time, for one update
}

// window decides how much work may be in flight. It is deterministic, and not safe for concurrent use.
//
// Every replica that shares a queue reduces its window while that queue is too long. The latency then falls, and the
// throughput stays.
type window struct {
	limit  load
	base   time.Duration // see Target
	bound  Bound
	speed  Speed
	needed time.Time // when there was last a reason for a limit below firstWindow
	period time.Time // the start of the current agePeriod
	used   load      // the most that was in flight with a batch that finished in it

	// A round ends when a batch that was admitted in it finishes.
	began     time.Time
	sum       time.Duration // of its latencies
	count     int
	latencies [keptRounds]time.Duration // the means of the last rounds, the newest first
	proven    [keptRounds]int           // the most own updates that finished per base, in this round and the last
}

// target covers the delays that admitting less would not shorten: the leader's allowance, and slow calls.
func (w *window) target() time.Duration {
	usual := max(w.base, w.bound.target())
	return max(usual, min(usual/2+callsPerTarget*w.speed.PerCall, maxTarget))
}

// admits reports whether there is space beyond the work in flight, whose oldest batch has the given age. An overdue
// batch closes the window, whose size may date from much faster times.
func (w *window) admits(inFlight load, oldest time.Duration, now time.Time) bool {
	w.age(now)
	full, overdue := !inFlight.below(w.limit), oldest >= 2*w.target()
	if full || overdue && !firstWindow.within(w.limit) {
		w.needed = now
	}
	return !full && !overdue
}

// age lets old measurements expire. A reduced window returns to firstWindow after a whole period without overload. A
// shorter silence does not show that the overload has ended, because its callers back off and try other replicas.
// A large window loses the part that a whole period has not confirmed, because later updates may cost much more.
func (w *window) age(now time.Time) {
	if now.Sub(w.needed) >= agePeriod {
		w.limit = w.limit.max(firstWindow)
	}
	switch elapsed := now.Sub(w.period); {
	case elapsed < agePeriod:
		return
	case elapsed < 2*agePeriod:
		w.period = w.period.Add(agePeriod)
	default:
		w.period, w.used = now, load{}
	}
	most := w.used.times(maxGrowth + 1).max(firstWindow) // at least what finish derives from that work
	w.limit, w.used = w.limit.min(most), load{}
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
// finishes at least k/d per unit of time. unused is the part of the window that was held, and therefore empty.
func (w *window) finish(inFlight, unused load, admitted, now time.Time) {
	w.age(now)
	w.used = w.used.max(inFlight)
	took := max(now.Sub(admitted), time.Microsecond)
	// A few quick updates show a rate too. Without it, a lightly loaded replica would lose its share to a sudden flood.
	rate := inFlight.times(float64(w.base) / float64(max(took, w.latencies[0])))
	w.proven[0] = max(w.proven[0], rate.min(inFlight.max(firstWindow)).updates)
	target := w.target()
	if took <= target { // the window does not shrink, because little may have been submitted
		// One quick batch among slow ones must not cause a burst.
		factor := max(1, min(maxGrowth, float64(target)/float64(max(took, w.latencies[0]))))
		w.limit = w.limit.max(inFlight.times(factor).plus(unused).plus(load{1, leastWindow.bytes}))
	} else {
		w.limit = inFlight.plus(unused).times(float64(target) / float64(took)).max(leastWindow)
		if w.showsOverload(inFlight, took) {
			w.needed = now
		}
	}
	if each := w.speed.PerUpdate; each > 0 { // a few costly updates are in time, but a window of them would not be
		w.limit.updates = min(w.limit.updates, max(firstWindow.updates, int(min(2*target/each, math.MaxInt32))))
	}
	w.sum, w.count = w.sum+took, w.count+1
	if !admitted.Before(w.began) {
		w.endRound(now)
	}
}

// showsOverload reports whether a late batch has waited in a queue, and not just for a pause. The queue is either this
// replica's own work, or updates of any origin that are so costly that firstWindow would not finish in time.
func (w *window) showsOverload(inFlight load, took time.Duration) bool {
	each := w.speed.PerUpdate
	costly := each > w.target()/time.Duration(firstWindow.updates)
	return !inFlight.times(maxGrowth).within(firstWindow) || costly && took > shortQueue*each
}

func (w *window) endRound(now time.Time) {
	copy(w.proven[1:], w.proven[:])
	copy(w.latencies[1:], w.latencies[:])
	w.proven[0], w.latencies[0] = 0, w.sum/time.Duration(w.count)
	w.began, w.sum, w.count = now, 0, 0
}
