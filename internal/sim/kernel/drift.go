package kernel

import "github.com/primebft/prime/internal/proto/clock"

// Million is the unit of drift: a clock that drifts by one millionth gains a microsecond in a second.
const Million = 1_000_000

// Crystal is the monotonic clock of a machine. The zero value shows the simulation's time.
type Crystal struct {
	Start clock.Instant // its value when the simulation starts: instants of two machines have nothing in common
	Drift int64         // by how much it runs fast, in millionths; negative if it runs slow
}

// Local is what a replica's own clock shows at an instant of the world.
func (r *Crystal) Local(now clock.Instant) clock.Instant {
	return r.Start + now + clock.Instant(int64(now)/Million*r.Drift+int64(now)%Million*r.Drift/Million)
}

// World is the first instant of the world at which a replica's own clock shows at least due.
func (r *Crystal) World(due clock.Instant) clock.Instant {
	switch {
	case due == clock.Never:
		return clock.Never
	case r.Drift == 0 || due <= r.Start:
		return due - r.Start
	}
	at := clock.Instant(float64(due-r.Start) / (1 + float64(r.Drift)/Million))
	for r.Local(at) >= due && at > 0 {
		at--
	}
	for r.Local(at) < due {
		at++
	}
	return at
}

// FirstEpoch is the number of the configuration of every world; Calendar is the calendar time at which every world
// starts.
const (
	FirstEpoch = 1
	Calendar   = int64(1_760_000_000_000_000_000)
)
