package suspect

import "time"

// Peers verify the client signatures of a proposal while they time the leader. A Byzantine origin could therefore make
// a correct leader overdue, if that leader inlined many signatures. So replicas warn it long before they suspect it,
// and it then inlines fewer (docs/spec/ordering.md). The warning is the lowest bit of a reported turnaround time.

// warning is the state of this replica's own warning. It is not logged.
type warning struct {
	previous time.Duration // how long the leader was overdue in the previous window
	sent     bool          // the last report had the warning
}

// warns reports whether this replica warns the leader. It does once the leader has used half of Config.Overdue, for as
// long as an excess would count in its reports. It also does while those could count against the leader for any other
// reason, such as a late PONG: an attack would then need fewer victims than Warned needs warnings.
func (s *State) warns() bool {
	halfUsed := max(s.overdue, s.warning.previous) > s.cfg.Overdue/2
	return s.cfg.Warns && (halfUsed || s.turnaround() > s.LeastLimit())
}

// LeastLimit returns the limit on the leader's turnaround time in an installed view if round trips are below the floor.
func (s *State) LeastLimit() time.Duration { return scale(s.cfg.Floor, s.cfg.KLat) + s.cfg.Delta }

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
