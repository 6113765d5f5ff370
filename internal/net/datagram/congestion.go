package datagram

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

const (
	queueDelay    = 25 * time.Millisecond  // added to the shortest round trip; exceeds the longest paced burst
	queueStanding = 100 * time.Millisecond // a queue that lasts this long is not caused by one burst or late timer
	queueExpiry   = 5 * time.Second        // a delay that outlasts this is attributed to a longer route
	limitBurst    = 30 * time.Millisecond  // of the rate given to Limit, which covers late timers
)

// congestion detects a standing queue on the path from its round trips.
type congestion struct {
	shortest time.Duration // 0 if unknown
	since    clock.Instant // the first of the consecutive samples that indicate a queue; 0 if the last one did not
	raised   clock.Instant // like since, but a gap between samples does not reset it
	latest   clock.Instant // the last sample
}

func (c *congestion) sample(now clock.Instant, trip time.Duration) {
	if now.Sub(c.latest) >= queueStanding {
		c.since = 0 // the queue may have drained between the samples
	}
	c.latest = now
	switch {
	case c.shortest == 0, trip < c.shortest, c.raised != 0 && now.Sub(c.raised) > queueExpiry:
		c.shortest, c.since, c.raised = max(1, trip), 0, 0
	case trip <= c.shortest+queueDelay:
		c.since, c.raised = 0, 0
	case c.since == 0:
		c.since, c.raised = now, cmp.Or(c.raised, now)
	}
}

// Congested reports whether recent round trips show a standing queue, in either direction. A faulty peer can cause
// either result.
func (l *Link) Congested(now clock.Instant) bool {
	c := &l.out.congestion
	return c.since != 0 && c.latest.Sub(c.since) >= queueStanding && now.Sub(c.latest) < queueStanding
}

// Limit sets the rate of new segments in bytes per second; 0 is no limit.
func (l *Link) Limit(rate int) { l.out.rate = clock.ByteRate{PerSecond: rate, Burst: limitBurst} }
