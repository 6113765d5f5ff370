package admission

import "time"

// maxSuspension is for how long an overload prolongs a suspension, because the suspension may be its cause.
const maxSuspension = 30 * time.Second

// Bound is what admission needs to know of the time that ordering takes without a queue.
type Bound struct {
	View, ViewChange time.Duration // see bound.Terms
	Turnaround       time.Duration // the leader's limit
	RoundTrip        time.Duration // as the replicas have agreed on it; may be 0 if it is short
	OwnRoundTrip     time.Duration // between this replica and a quorum
	Write            time.Duration // of a few records to this replica's write-ahead log
}

// target exceeds the latency of ordering under a leader that uses its whole allowance. The factors are empirical.
func (b *Bound) target() time.Duration {
	return min(max(15*b.RoundTrip, 2*b.Turnaround, 5*b.OwnRoundTrip, 8*b.Write), maxTarget)
}

// Assured describes the load for which the latency bound is published. The window alone would throttle that load,
// because it needs several rounds to grow, and because the bound allows a latency above the target.
type Assured struct {
	Updates, Bytes int // per second; 0 if no load is published
	Overhead       int // what an update counts in Bytes besides its payload
	// Application returns the age of the application's backlog, and its time for one update. The queue is locked.
	Application func() (backlog, perUpdate time.Duration)
}

// SetBound reports the current latency bound.
func (q *Queue) SetBound(b Bound) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.window.bound = b
}

// SetView reports the current view.
func (q *Queue) SetView(view uint64) { q.view.Store(view) }

// assures reports whether the assured load would have more than the given work in flight. It suspends that rule if the
// bound is exceeded or the application falls behind, because the load then does not fit this cluster.
func (q *Queue) assures(inFlight load, now time.Time) bool {
	a, b := &q.Assured, &q.window.bound
	if a.Updates == 0 || len(q.flights) == 0 {
		return false
	}
	backlog, perUpdate := a.Application()
	age, views := now.Sub(q.flights[0].admitted), q.view.Load()-q.flights[0].view
	if backlog > q.window.target()/2 || age-backlog > b.View+time.Duration(views)*b.ViewChange {
		q.suspended = now
	}
	if !q.suspended.IsZero() {
		return false
	}
	ordering := age - backlog
	inFlight.bytes += inFlight.updates * a.Overhead
	return inFlight.below(load{a.Updates, a.Bytes}.times(ordering.Seconds())) &&
		time.Duration(inFlight.updates)*perUpdate < ordering
}

// resume ends a suspension once its cause and the overload have ended.
func (q *Queue) resume(now time.Time) {
	if q.suspended.IsZero() {
		return
	}
	if since := now.Sub(q.suspended); since >= maxSuspension || min(since, now.Sub(q.meter.last)) >= calmAfter {
		q.suspended = time.Time{}
	}
}
