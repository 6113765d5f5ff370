package admission

import (
	"slices"
	"time"
)

// RoundTrips are times from the monitoring of the leader. Each is 0 while it is not known.
type RoundTrips struct {
	Agreed time.Duration
	Own    time.Duration // between this replica and a quorum
}

// Confirm returns the part of the measured round trips that no queue has caused. route is a round trip that is known
// to contain no queue, or 0. plausible is the longest round trip that the network and an idle disk explain.
//
// A view that begins during an overload measures the queues too. A target that followed would lengthen those queues
// without end. An increase beyond route therefore waits until the overload is over, or until admitting almost nothing
// has not helped.
func (q *Queue) Confirm(measured RoundTrips, route, plausible time.Duration) RoundTrips {
	q.mu.Lock()
	defer q.mu.Unlock()
	w, calm := &q.window, time.Since(q.meter.last) >= agePeriod
	starved := w.limit.updates <= 2*leastWindow.updates && slices.Min(w.latencies[:]) > w.target()
	confirm := func(known, measured time.Duration) time.Duration {
		switch {
		case measured == 0:
			return known
		case starved:
			return measured
		case calm || known == 0:
			return min(measured, max(known, plausible))
		}
		return min(measured, max(known, route))
	}
	q.trips = RoundTrips{confirm(q.trips.Agreed, measured.Agreed), confirm(q.trips.Own, measured.Own)}
	return q.trips
}
