package host

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
)

// drift is how far the calendar that the core counts with may be from the machine's before the core is told. Clients
// number their updates by the calendar, and an update whose number is minutes away from ordered time is refused.
const drift = time.Second

// Calendar tells the host the calendar time of now, Unix nanoseconds. The owner calls it about once a second.
//
// The core counts calendar time from its own clock, which stands still while the machine sleeps, and goes on evenly
// when somebody puts the calendar right. If the two are apart, the core goes on as after an absence: that is
// remembered, so a replay does the same. false: they are not.
func (h *Host) Calendar(now clock.Instant, wall int64) (step time.Duration, stepped bool) {
	step = time.Duration(wall - int64(now) - h.wall)
	if step.Abs() <= drift {
		return step, false
	}
	h.Resume(now, wall-int64(now), h.timing)
	return step, true
}

// Ordered is the ordered time of the last executed ordinal, and when this host first saw it.
func (h *Host) Ordered() clock.Ordered { return h.ordered }

// Beat introduces a request without updates, unless a request of this replica is in flight. Its ordinal advances
// ordered time. The frozen cores do not do so.
func (h *Host) Beat(now clock.Instant) {
	if c, ok := h.core.(*core.Replica); ok {
		c.Beat()
		h.Step(now, core.Tick)
	}
}
