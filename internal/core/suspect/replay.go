package suspect

import (
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// Past lets time pass in an earlier life: what was measured then counts for a while.
func (s *State) Past(now clock.Instant) { s.turn(now) }

// TurnaroundSent says what this replica reported of the leader in an earlier life: the longest turnaround of that
// window and the one before. When it was measured is not known, so it counts from the report on, and nothing longer
// does any more.
func (s *State) TurnaroundSent(now clock.Instant, m *wire.Turnaround) bool {
	if said := duration(m.Nanos); m.View == s.view {
		if s.cfg.Warns {
			said &^= 1 // the warning is no part of the time
		}
		s.previous, s.longest, s.excess = min(s.previous, said), min(s.longest, said), 0
		if s.previous < said {
			s.longest = said
		}
		s.sent, s.sentAt = said, now
	}
	fresh := m.Number > s.number
	s.number = max(s.number, m.Number)
	return fresh
}
