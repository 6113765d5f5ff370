package suspect

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// shortage is an accepted ordinal that is not ordered, and from which somebody abstains.
type shortage struct {
	ordinal uint64 // 0: there is none
	since   clock.Instant
}

// shortageShare is which part of a Window such an ordinal may take before that counts. A liar can always say that it
// abstains, and the disks and queues of a quorum must not cost a correct leader its place then.
const shortageShare = 10

// ShortOfVotes says which ordinal that is now. Its time counts as the leader's: only another view lets all vote again.
func (s *State) ShortOfVotes(now clock.Instant, ordinal uint64) {
	if ordinal != s.short.ordinal {
		s.short = shortage{ordinal: ordinal, since: now}
	}
}

// Deadlocked reports whether such an ordinal has waited for longer than a leader may take. The leader has to find that
// too, for the quorum may need its vote.
func (s *State) Deadlocked(now clock.Instant) bool {
	if s.short.ordinal == 0 || s.cfg.Window == 0 || s.shortFor(now) <= 0 {
		return false
	}
	_, _, limit := s.Turnaround()
	return s.cfg.Ping == 0 || s.shortFor(now) > limit
}

// shortFor is how long it has waited beyond its share of a Window.
func (s *State) shortFor(now clock.Instant) time.Duration {
	return now.Sub(s.short.since) - s.cfg.Window/shortageShare
}
