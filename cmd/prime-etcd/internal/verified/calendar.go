package verified

import (
	"fmt"
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// clockTolerance is how far a frontend's clock may differ from ordered time without a warning. The store rejects
// updates whose clock is further ahead.
const clockTolerance = 5 * time.Second

// calendar relates the frontend's wall clock to ordered time, which is ahead of it after the replicas' clocks were
// (docs/adr/0059-wrong-clocks.md).
type calendar struct {
	wall      func() time.Time
	ordered   func() int64 // of the frontend's copy, in Unix milliseconds
	monotonic *clock.Real

	mu   sync.Mutex
	last clock.Ordered
	// The frontend's last own update: when it was sent, and the ordered time at which it was executed.
	ownSent, ownOrdered time.Time
}

// stamp is the clock that an update carries. Ordered time is not carried forward here: the estimate could be too far
// ahead, and would let a faulty replica hold the update for longer. If the stamp is too old, the update is rejected,
// which brings the copy a fresh time for the second attempt.
func (c *calendar) stamp() time.Time { return later(c.wall(), time.UnixMilli(c.ordered())) }

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// executed records that the copy has just executed an own update, which was sent at a time of the monotonic clock.
func (c *calendar) executed(sent time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ownSent, c.ownOrdered = sent, time.UnixMilli(c.ordered())
}

// Now estimates the time at which an update would be ordered now: the later of the frontend's clock and of ordered time
// carried forward.
func (s *Store) Now() time.Time {
	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.monotonic.Now()
	c.last.Observe(now, c.ordered()*int64(time.Millisecond))
	return later(c.wall(), time.Unix(0, c.last.At(now)))
}

// OrderedLead is how far ordered time is ahead of the frontend's clock; negative if that clock is ahead. An old ordered
// time may only mean that the cluster is idle, so a negative lead is known only from the frontend's own updates.
func (s *Store) OrderedLead() time.Duration {
	c := s.clock
	c.mu.Lock()
	defer c.mu.Unlock()
	wall, ordered := c.wall(), time.UnixMilli(c.ordered())
	if ordered.After(wall) {
		return ordered.Sub(wall)
	}
	if c.ownSent.IsZero() {
		return 0
	}
	return min(0, later(ordered, c.ownOrdered.Add(time.Since(c.ownSent))).Sub(wall))
}

// ClockWarning describes how the frontend's clock disagrees with ordered time; empty if it does not.
func (s *Store) ClockWarning() string {
	switch lead := s.OrderedLead(); {
	case lead > clockTolerance:
		return fmt.Sprintf("prime-etcd: ordered time is %s ahead of this frontend's clock: if the clock is wrong, set it "+
			"by NTP; otherwise the replicas' clocks are or were ahead, and in store version 0 leases last longer",
			lead.Round(time.Second))
	case lead < -clockTolerance:
		return fmt.Sprintf("prime-etcd: this frontend's clock is %s ahead of ordered time, so its writes are rejected: "+
			"check NTP here and on the replicas", -lead.Round(time.Second))
	}
	return ""
}

// logClock logs when ClockWarning begins or ends, and reports whether there is one now.
func (s *Store) logClock(warned bool) bool {
	warning := s.ClockWarning()
	switch {
	case warning != "" && !warned:
		s.cfg.Log.Warn(warning)
	case warning == "" && warned:
		s.cfg.Log.Info("this frontend's clock agrees with ordered time again")
	}
	return warning != ""
}
