package admission

import "time"

// Assured is the load for which the latency bound is published. The window alone would throttle that load, because it
// needs several rounds to grow, and because the bound allows a latency above the target.
type Assured struct {
	Updates, Bytes int // per second; 0 if no load is published
	Overhead       int // what an update counts in Bytes besides its payload
}

// Pace is the application's progress at this moment. Unlike Speed, it is also measured while no batch finishes.
type Pace struct {
	Backlog   time.Duration // the age of its backlog
	PerUpdate time.Duration // its time for one update
}

// assuredApplies reports whether a load is published, and a batch in flight shows how long ordering takes.
func (c *controller) assuredApplies(m *measurements) bool {
	return c.assured.Updates != 0 && !m.oldest.IsZero()
}

// orderingTime is the age of the oldest batch in flight, without the part that the application's backlog explains.
func (m *measurements) orderingTime(now time.Time) time.Duration {
	return now.Sub(m.oldest) - m.pace.Backlog
}

// assuredFits reports whether the cluster carries the assured load: the application keeps up, and ordering stays within
// the latency bound.
func (c *controller) assuredFits(now time.Time, m *measurements) bool {
	bound := m.bound.View + time.Duration(m.viewChanges)*m.bound.ViewChange
	return m.pace.Backlog <= c.target(m)/2 && m.orderingTime(now) <= bound
}

// assuredLimit returns the assured load of the ordering time, but no more than the application finishes in that time.
func (c *controller) assuredLimit(now time.Time, m *measurements) limit {
	ordering := max(0, m.orderingTime(now))
	most := load{c.assured.Updates, c.assured.Bytes}.times(ordering.Seconds())
	most.bytes -= m.inFlight.updates * c.assured.Overhead
	if each := m.pace.PerUpdate; each > 0 {
		most.updates = int(min(int64(most.updates), int64((ordering+each-1)/each)))
	}
	return limit{most, assuredLoad}
}
