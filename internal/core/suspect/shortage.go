package suspect

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// shortage is an accepted ordinal that is not ordered, and from which somebody abstains.
type shortage struct {
	ordinal uint64          // 0: there is none
	since   []clock.Instant // of that ordinal, and of each later one that waits too
}

// shortageShare is which part of a Window such an ordinal may take before that counts. A liar can always say that it
// abstains, and the disks and queues of a quorum must not cost a correct leader its place then.
const shortageShare = 10

// ShortOfVotes says which ordinals wait now. Their time counts as the leader's: only another view lets all vote again.
// Each is timed from when it began to wait, or a Byzantine replica could add up the timeouts by trickling its votes.
func (s *State) ShortOfVotes(now clock.Instant, first, last uint64) {
	u := &s.short
	if first == 0 || first < u.ordinal || first-u.ordinal >= uint64(len(u.since)) {
		*u = shortage{ordinal: first}
	}
	u.ordinal, u.since = first, u.since[first-u.ordinal:]
	for first != 0 && uint64(len(u.since)) <= last-first {
		u.since = append(u.since, now)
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
	return now.Sub(s.short.since[0]) - s.cfg.Window/shortageShare
}
