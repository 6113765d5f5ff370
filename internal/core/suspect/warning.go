package suspect

import "time"

// Peers verify the client signatures of a proposal while they time the leader. A Byzantine origin could therefore make
// a correct leader overdue, if that leader inlined many signatures. So replicas warn it long before they suspect it,
// and it then inlines fewer (docs/spec/latency-bound.md). The warning is the lowest bit of a reported turnaround time.

// warning is the state of this replica's own warning. It is not logged.
type warning struct {
	previous time.Duration // how long the leader was overdue in the previous window
	sent     bool          // the last report had the warning
}

// warns reports whether this replica warns the leader: from when that has used half of Config.Overdue, and for as
// long as an excess would count in its reports.
func (s *State) warns() bool {
	return s.cfg.Warns && max(s.overdue, s.warning.previous) > s.cfg.Overdue/2
}

// withWarning returns the nanoseconds that report a turnaround time.
func (s *State) withWarning(turnaround time.Duration) uint64 {
	switch {
	case s.warns():
		return uint64(turnaround) | 1
	case s.cfg.Warns:
		return uint64(turnaround) &^ 1
	}
	return uint64(turnaround)
}

// Warned reports whether f+k+1 replicas warn the leader. It cannot be voted out without as many correct replicas, and
// Byzantine replicas alone are too few.
func (s *State) Warned() bool {
	warnings := 0
	for _, reported := range s.reported {
		warnings += int(reported & 1)
	}
	return s.cfg.Warns && warnings >= s.cfg.Group.Rank()
}

// MeanOrdinal is the smoothed time until an accepted proposal is ordered. Unlike Ordinal, it does not collapse when a
// lagging replica gets a proposal together with its votes.
func (s *State) MeanOrdinal() time.Duration { return s.ordering.mean }
