package admission

import "time"

// RoundTrips are times from the monitoring of the leader. Each is 0 while it is not known.
type RoundTrips struct {
	Agreed time.Duration
	Own    time.Duration // between this replica and a quorum
}

// Delays are the measured round trips, and the evidence for how much of them no queue has caused.
type Delays struct {
	Measured  RoundTrips
	Route     time.Duration // a round trip that is known to contain no queue, or 0
	Plausible time.Duration // the longest round trip that the network and an idle disk explain
}

// confirmRoundTrips accepts the part of the measured round trips that no queue has caused.
//
// A view that begins during an overload measures the queues too. A target that followed would lengthen those queues
// without end. An increase beyond Delays.Route therefore waits until the overload is over, or until admitting almost
// nothing has not helped. The first measurement, and an increase after an overload, are capped at Delays.Plausible.
func (c *controller) confirmRoundTrips(now time.Time, m *measurements) {
	d, trusted := &m.delays, c.overload.trustsRoundTrips(now)
	starved := c.window.size.updates <= 2*minWindow.updates && c.window.rounds.fastest() > c.target(m)
	confirm := func(known, measured time.Duration) time.Duration {
		switch {
		case measured == 0:
			return known
		case starved:
			return measured
		case trusted || known == 0:
			return min(measured, max(known, d.Plausible))
		}
		return min(measured, max(known, d.Route))
	}
	c.trips = RoundTrips{confirm(c.trips.Agreed, d.Measured.Agreed), confirm(c.trips.Own, d.Measured.Own)}
}
