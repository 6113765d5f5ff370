package delivery

import (
	"slices"
	"time"
)

// Clock is the only source of time of a Deliverer. It times out queries and repeats requests for a checkpoint.
type Clock interface {
	// Now is the time since an arbitrary origin. It never decreases.
	Now() time.Duration
	// UnixNano is the time of day, for comparison with app.Record.Time. Only the size of batches depends on it.
	UnixNano() int64
	// AfterFunc calls f after d, unless the timer is stopped first. It never calls f itself.
	AfterFunc(d time.Duration, f func()) Timer
}

// Timer is a pending call of Clock.AfterFunc.
type Timer interface{ Stop() bool }

// systemClock is the monotonic clock of the machine.
type systemClock struct{ origin time.Time }

func (c systemClock) Now() time.Duration                      { return time.Since(c.origin) }
func (systemClock) UnixNano() int64                           { return time.Now().UnixNano() }
func (systemClock) AfterFunc(d time.Duration, f func()) Timer { return time.AfterFunc(d, f) }

// ManualClock is a Clock that moves only in Advance, for simulations and tests. The zero value is at time 0. It is not
// safe for concurrent use.
type ManualClock struct {
	now    time.Duration
	timers []*manualTimer // by deadline, then in order of creation
}

type manualTimer struct {
	clock *ManualClock
	at    time.Duration
	f     func()
}

// Now implements Clock.
func (c *ManualClock) Now() time.Duration { return c.now }

// UnixNano implements Clock.
func (c *ManualClock) UnixNano() int64 { return int64(c.now) }

// AfterFunc implements Clock.
func (c *ManualClock) AfterFunc(d time.Duration, f func()) Timer {
	t := &manualTimer{c, c.now + d, f}
	i := len(c.timers)
	for i > 0 && c.timers[i-1].at > t.at {
		i--
	}
	c.timers = slices.Insert(c.timers, i, t)
	return t
}

// Advance moves the clock forward to now and runs the timers that are due.
func (c *ManualClock) Advance(now time.Duration) {
	c.now = max(c.now, now)
	for len(c.timers) > 0 && c.timers[0].at <= c.now {
		t := c.timers[0]
		t.Stop()
		t.f()
	}
}

// Stop implements Timer.
func (t *manualTimer) Stop() bool {
	i := slices.Index(t.clock.timers, t)
	if i >= 0 {
		t.clock.timers = slices.Delete(t.clock.timers, i, i+1)
	}
	return i >= 0
}
