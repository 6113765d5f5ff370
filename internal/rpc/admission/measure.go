package admission

import (
	"slices"
	"time"
)

// Replica provides the measurements that the Queue takes when it needs them. The queue is locked during each call.
type Replica interface {
	// View returns the current view.
	View() uint64
	// Pace returns the application's progress.
	Pace() Pace
	// FairShare returns how many updates may be in flight however late they are, if their work should take at most the
	// given time. Without it, a replica would yield all of the application to an origin that ignores its own window.
	FairShare(within time.Duration) int
	// Bound returns the latency bound for the confirmed round trips.
	Bound(RoundTrips) Bound
}

// noReplica is the Replica of a queue that is not connected.
type noReplica struct{}

func (noReplica) View() uint64                { return 0 }
func (noReplica) Pace() Pace                  { return Pace{} }
func (noReplica) FairShare(time.Duration) int { return 0 }
func (noReplica) Bound(RoundTrips) Bound      { return Bound{} }

// Connect sets the source of measurements and the assured load. It must precede Inherit, Run and the first entry.
func (q *Queue) Connect(r Replica, a Assured) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.replica, q.controller.assured, q.measured.bound = r, a, r.Bound(RoundTrips{})
}

// Inherit continues with the window of the previous epoch. It must precede Run and the first entry.
func (q *Queue) Inherit(previous *Queue) {
	previous.mu.Lock()
	defer previous.mu.Unlock()
	q.controller.inherit(&previous.controller)
	q.measured.bound = previous.measured.bound
}

// Finish reports that the first count accepted updates cause no more work at this replica.
func (q *Queue) Finish(count uint64, s Speed) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.measured.speed = s
	done := 0
	for now := time.Now(); done < len(q.flights) && q.flights[done].end <= count; done++ {
		f := &q.flights[done]
		if q.release(f); !f.reserved {
			q.measured.finished = f.sample
			q.controller.observe(now, batchFinished, &q.measured)
		}
	}
	if q.flights = slices.Delete(q.flights, 0, done); !q.empty() {
		q.signal()
	}
}

// ObserveDelays reports the measured round trips, and returns the part of them that no queue has caused.
func (q *Queue) ObserveDelays(d Delays) RoundTrips {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.measured.delays = d
	q.controller.observe(time.Now(), delaysMeasured, &q.measured)
	q.measured.bound = q.replica.Bound(q.controller.trips)
	return q.controller.trips
}

// observeSweep takes the periodic measurements. The caller holds mu, as for all methods below.
func (q *Queue) observeSweep(now time.Time) {
	q.measured.longestWait = q.longestWait(now)
	q.measured.share = q.replica.FairShare(q.controller.minTarget * 4 / 5)
	q.controller.observe(now, queueSwept, &q.measured)
}

// sample describes the admission of a batch that inFlight already includes.
func (q *Queue) sample(now time.Time) sample {
	return sample{now, q.inFlight, q.controller.window.unusedPlaces(q.inFlight, q.wanted)}
}

// open reports whether an entry can be admitted after the load taken, without using the held places.
func (q *Queue) open(taken load, now time.Time) bool {
	return q.fits(taken, q.controller.window.heldPlaces(q.wanted), now)
}

// fits asks the controller whether an entry can be admitted after the load taken, if it may not use the places held.
func (q *Queue) fits(taken, held load, now time.Time) bool {
	m := &q.measured
	m.inFlight, m.held, m.oldest, m.viewChanges = q.inFlight.plus(taken), held, time.Time{}, 0
	if len(q.flights) > 0 {
		m.oldest, m.viewChanges = q.flights[0].admitted, q.replica.View()-q.flights[0].view
	}
	if q.controller.needsPace(now, m) {
		m.pace = q.replica.Pace()
	}
	return q.controller.decide(now, m).admits(m.inFlight)
}
