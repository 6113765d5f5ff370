package preorder

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// companyWait is how long an update of an own client waits at most for others that are likely to come with it.
const companyWait = 2 * time.Millisecond

// company is how many updates of own clients come together. Many clients send their next update as soon as they have
// the result of the last. So when an ordinal has executed several, as many come within moments. One request with all of
// them costs a group as much as one with the first alone.
type company struct {
	usual int           // how many were executed last
	at    clock.Instant // when that was
	since clock.Instant // since when those that are pending could be introduced; 0: none can
}

// executed notes that updates of own clients have been executed.
func (c *company) executed(now clock.Instant, updates int) {
	if updates == 0 {
		return
	}
	if now != c.at {
		c.usual, c.at = 0, now
	}
	c.usual += updates
}

// gather notes that there are updates that can be introduced.
func (c *company) gather(now clock.Instant) {
	if c.since == 0 {
		c.since = max(now, 1)
	}
}

// until is until when so many updates wait for others.
func (c *company) until(pending int) clock.Instant {
	if pending >= c.usual {
		return 0
	}
	return min(c.at, c.since).Add(companyWait)
}

// introduceAt is when the pending updates are introduced, unless they fill a request before.
func (s *State) introduceAt() clock.Instant {
	if s.cfg.Release1 || s.request.Interval == 0 { // nothing is held up
		return s.request.Next()
	}
	return max(s.request.Next(), s.company.until(len(s.pending)))
}
