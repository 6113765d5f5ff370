package suspect

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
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
	last            time.Duration // of the one that was timed last
	lacking         group.Set     // who has asked for a proposal since then
	mean, deviation time.Duration // mean is 0 if none has been timed yet
}

// note takes one more ordinal into account.
func (o *ordering) note(took time.Duration) {
	if o.last = took; o.mean == 0 {
		o.mean, o.deviation = max(1, took), took/2
		return
	}
	o.deviation += ((o.mean - took).Abs() - o.deviation) / 4
	o.mean = max(1, o.mean+(took-o.mean)/8)
}

// Ordering says up to which ordinal proposals are accepted, and up to which they are ordered.
func (s *State) Ordering(now clock.Instant, accepted, ordered uint64) {
	s.stuck.follow(now, accepted, ordered)
	s.leaderProposed(accepted)
	o := &s.ordering
	if o.ordinal != 0 && ordered >= o.ordinal {
		took := now.Sub(o.since)
		if o.lacking.Len() >= s.cfg.Group.OneCorrect() {
			took /= 2
		}
		o.note(took)
		o.ordinal = 0
	}
	if o.ordinal == 0 && accepted > ordered {
		o.ordinal, o.since, o.lacking = accepted, now, 0
	}
}

// Usual is the turnaround that a leader may usually have, very large if not yet known, and for how long it has owed
// something for longer in this Window.
func (s *State) Usual() (limit, overdue time.Duration) { return s.usual, s.overdue }

// learnUsual computes what a leader may usually take. KLat does not multiply the deviation: both allow for varying
// delays, and a leader can raise the deviation by sending its proposals to different replicas.
func (s *State) learnUsual() {
	trip := s.rank(s.bounds, true)
	if s.usual = unknown; s.cfg.Overdue > 0 && s.ordering.mean > 0 && trip != unknown {
		s.usual = max(scale(trip, s.cfg.KLat), scale(s.ordering.mean, s.cfg.KLat)+4*s.ordering.deviation) + s.cfg.Pace
	}
}

// owe counts for how long the leader owes something for longer than is usual.
func (s *State) owe(now clock.Instant) {
	if s.normal && len(s.challenges) > 0 && s.usual != unknown {
		s.overdue += max(0, now.Sub(max(s.owed, s.challenges[0].since.Add(s.usual))))
	}
	s.owed = now
}

// turnaround is what this replica reports of the leader: the longest turnaround in this window or the one before. All
// that it was overdue for beyond what it may be in a window makes that window's longer.
func (s *State) turnaround() time.Duration { return max(s.previous, s.longest+s.excess) }

// Ordinal is how long it takes of late until an accepted proposal is ordered; 0 if none has been timed yet. One that
// took very long does not count for those after it.
func (s *State) Ordinal() time.Duration { return min(s.ordering.mean, 2*s.ordering.last) }

// PassedOn says that another replica has asked for a proposal. If f+1 do, the ordinal in hand counts for half its time:
// a leader that withholds proposals would lengthen what it may usually take. Liars alone change nothing by asking, and
// every ordinal counts for something.
func (s *State) PassedOn(to group.ID) { s.ordering.lacking = s.ordering.lacking.With(to) }
