package admission

import (
	"math"
	"slices"
	"time"
)

var (
	// initialWindow is the size at the start, and the lower bound once the pressure is over.
	initialWindow = load{64, 256 << 10}
	// minWindow guarantees progress.
	minWindow = load{2, 4 << 10}
)

const (
	// maxGrowth is the factor by which the window may exceed the work that has been seen to finish in time.
	maxGrowth = 4
	// decayPeriod is the period in which the window's use is measured. An unused window lasts for up to two periods.
	decayPeriod = 30 * time.Second
	// keptRounds is for how many rounds measurements are kept.
	keptRounds = 5
)

// sample describes the admission of a batch.
type sample struct {
	admitted time.Time
	inFlight load // at that time, including the batch
	unused   load // at that time; see window.unusedPlaces
}

// window is the load that finishes within the target.
//
// Every replica that shares a bottleneck shrinks its window while the queue there is too long. The latency then falls,
// and the throughput stays.
type window struct {
	size   load
	period time.Time // the start of the current decayPeriod
	used   load      // the highest sample.inFlight of the batches that finished in that period
	rounds rounds
}

func (w *window) inherit(previous *window) {
	w.size, w.period, w.used, w.rounds.proven = previous.size, previous.period, previous.used, previous.rounds.proven
}

func (w *window) reduced() bool { return !initialWindow.within(w.size) }

// restore ends a reduction.
func (w *window) restore() { w.size = w.size.max(initialWindow) }

// adapt resizes the window for a finished batch. If the load k was in flight with it, and it took d, then this replica
// finishes at least k × target/d within the target.
func (w *window) adapt(s sample, took, target time.Duration) {
	w.used = w.used.max(s.inFlight)
	if took > target {
		w.size = s.inFlight.plus(s.unused).times(float64(target) / float64(took)).max(minWindow)
		return
	}
	// One quick batch among slow ones must not cause a burst.
	factor := max(1, min(maxGrowth, float64(target)/float64(max(took, w.rounds.latest()))))
	grown := s.inFlight.times(factor).plus(s.unused).plus(load{1, minWindow.bytes})
	w.size = w.size.max(grown) // a smaller result only shows that little was submitted
}

// limitByCost shrinks a large window to the updates that the application finishes in twice the target. A few costly
// updates are in time, but a window of them would not be.
func (w *window) limitByCost(perUpdate, target time.Duration) {
	if perUpdate > 0 {
		affordable := int(min(2*target/perUpdate, math.MaxInt32))
		w.size.updates = min(w.size.updates, max(initialWindow.updates, affordable))
	}
}

// decay shrinks a large window to what its use in the last period justifies, because later updates may cost much more.
func (w *window) decay(now time.Time) {
	switch elapsed := now.Sub(w.period); {
	case elapsed < decayPeriod:
		return
	case elapsed < 2*decayPeriod:
		w.period = w.period.Add(decayPeriod)
	default: // no batch has finished in the last period
		w.period, w.used = now, load{}
	}
	most := w.used.times(maxGrowth + 1).max(initialWindow) // at least what adapt derives from that use
	w.size, w.used = w.size.min(most), load{}
	for i, proven := range w.rounds.proven {
		w.rounds.proven[i] = min(proven, most.updates)
	}
}

// rounds has the results of the last rounds, the newest first. A round ends when a batch finishes that was admitted in
// that round.
type rounds struct {
	began time.Time     // of the current round
	sum   time.Duration // of its latencies
	count int

	latencies [keptRounds]time.Duration // the means of completed rounds
	proven    [keptRounds]int           // the most own updates that finished per minTarget; includes the current round
}

func (r *rounds) latest() time.Duration  { return r.latencies[0] }
func (r *rounds) fastest() time.Duration { return slices.Min(r.latencies[:]) }
func (r *rounds) slowest() time.Duration { return slices.Max(r.latencies[:]) }

// add records a finished batch.
func (r *rounds) add(now time.Time, s sample, took, minTarget time.Duration) {
	// A few quick updates show a rate too. Without it, a lightly loaded replica would lose its share to a sudden flood.
	rate := s.inFlight.times(float64(minTarget) / float64(max(took, r.latest())))
	r.proven[0] = max(r.proven[0], rate.min(s.inFlight.max(initialWindow)).updates)
	r.sum, r.count = r.sum+took, r.count+1
	if s.admitted.Before(r.began) {
		return
	}
	copy(r.proven[1:], r.proven[:])
	copy(r.latencies[1:], r.latencies[:])
	r.proven[0], r.latencies[0] = 0, r.sum/time.Duration(r.count)
	r.began, r.sum, r.count = now, 0, 0
}

// maxShare limits the fair share, which derives from the updates of all origins. Those may be much cheaper than this
// replica's, and a Byzantine origin chooses how many there are.
func (r *rounds) maxShare() int { return maxGrowth * max(slices.Max(r.proven[:]), minWindow.updates) }
