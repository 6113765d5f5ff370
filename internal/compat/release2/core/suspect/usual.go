package suspect

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// The longest turnaround may be long, for machines stand still now and then. So a second limit holds for what a leader
// usually takes, and follows from what all others need at that time for a proposal that is there: PREPARE and COMMIT
// of a quorum. These wait for the same processors, disks and links as a proposal does, and no f liars can make them
// slower than correct replicas are.

// ordering is how long it takes of late until an accepted proposal is ordered. One ordinal is timed after the other,
// and mean and deviation are smoothed, as TCP does with its round trips (RFC 6298).
type ordering struct {
	ordinal         uint64        // the one that is timed; 0: none
	since           clock.Instant // when its proposal was accepted
	mean, deviation time.Duration // mean is 0 if none has been timed yet
}

// note takes one more ordinal into account.
func (o *ordering) note(took time.Duration) {
	if o.mean == 0 {
		o.mean, o.deviation = max(1, took), took/2
		return
	}
	o.deviation += ((o.mean - took).Abs() - o.deviation) / 4
	o.mean = max(1, o.mean+(took-o.mean)/8)
}

// Ordering says up to which ordinal proposals are accepted, and up to which they are ordered.
func (s *State) Ordering(now clock.Instant, accepted, ordered uint64) {
	o := &s.ordering
	if o.ordinal != 0 && ordered >= o.ordinal {
		o.note(now.Sub(o.since))
		o.ordinal = 0
	}
	if o.ordinal == 0 && accepted > ordered {
		o.ordinal, o.since = accepted, now
	}
}

// Usual is the turnaround that a leader may usually have, very large if not yet known, and for how long it has owed
// something for longer in this Window.
func (s *State) Usual() (limit, overdue time.Duration) { return s.usual, s.overdue }

// learnUsual computes what a leader may usually take.
func (s *State) learnUsual() {
	if s.cfg.Release1 {
		return
	}
	trip := s.rank(s.bounds, true)
	if s.usual = unknown; s.cfg.Overdue > 0 && s.ordering.mean > 0 && trip != unknown {
		s.usual = scale(max(trip, s.ordering.mean+4*s.ordering.deviation), s.cfg.KLat) + s.cfg.Pace
	}
}

// owe counts for how long the leader owes something for longer than is usual.
func (s *State) owe(now clock.Instant) {
	if s.cfg.Release1 {
		return
	}
	if s.normal && len(s.challenges) > 0 && s.usual != unknown {
		s.overdue += max(0, now.Sub(max(s.owed, s.challenges[0].since.Add(s.usual))))
	}
	s.owed = now
}

// turnaround is what this replica reports of the leader: the longest turnaround in this window or the one before. All
// that it was overdue for beyond what it may be in a window makes that window's longer.
func (s *State) turnaround() time.Duration { return max(s.previous, s.longest+s.excess) }
