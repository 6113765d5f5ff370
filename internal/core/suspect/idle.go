package suspect

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// While nothing is to be ordered, no update depends on the leader. So an idle replica pings seldom, and says nothing
// that its log would have to keep. The first update ends that, and challenges the leader as any other.

// idleAfter is how long nothing has happened when a replica is idle.
const idleAfter = time.Second

// IdlePing is the time between the RTT-PINGs of an idle replica, unless that of a busy one is longer.
const IdlePing = 2 * time.Second

// Busy says that something is to be ordered, or has been.
func (s *State) Busy(now clock.Instant) {
	if s.idle {
		s.pingAt = min(s.pingAt, now.Add(s.cfg.Ping))
	}
	s.idle, s.idleAt = false, now.Add(idleAfter)
}

// Idle reports whether the replica is idle.
func (s *State) Idle() bool { return s.idle }

// rest finds out whether it is.
func (s *State) rest(now clock.Instant) {
	if !s.normal || len(s.challenges) > 0 {
		s.Busy(now)
	}
	s.idle = s.cfg.Rests && now >= s.idleAt
}

// ignores reports whether a turnaround is of no interest: the replica is idle, and it could not cost the leader its
// place.
func (s *State) ignores(d time.Duration) bool {
	if !s.idle {
		return false
	}
	_, _, limit := s.Turnaround()
	return limit != unknown && d <= limit
}
