package app

import "time"

// Ticker is an application that needs [Record.Time] to advance in an idle cluster, for example to expire leases. A
// [Database] may have the method too. It has the effect of prime.WithTick, which takes precedence.
type Ticker interface {
	Application
	// TickInterval is how long the cluster may stay idle before the replica has a no-op ordered. Zero requests no ticks,
	// and an interval under a second counts as a second. Any goroutine may call it.
	TickInterval() time.Duration
}

func (d *durable) TickInterval() time.Duration {
	if t, ok := d.db.(interface{ TickInterval() time.Duration }); ok {
		return t.TickInterval()
	}
	return 0
}
