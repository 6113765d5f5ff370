package verified

// StartWithClock is Start with another wall clock.
var StartWithClock = start

// AssumeForced makes the frontend treat its epoch as the result of a forced reconfiguration.
func (s *Store) AssumeForced() { s.rollback.forced.Store(s.Status().Cluster.Epoch) }
