package verified

// StartWithClock is Start with another wall clock.
var StartWithClock = start

// AssumeForced makes the frontend treat its epoch as the result of a forced reconfiguration.
func (s *Store) AssumeForced() { s.rollback.forced.Store(s.Status().Cluster.Epoch) }

// AssumeRolledBack makes a raise due, even if the revision has been raised in this epoch. The store would refuse it.
func (s *Store) AssumeRolledBack() { s.rollback.forced.Store(s.Status().Cluster.Epoch + 1) }
