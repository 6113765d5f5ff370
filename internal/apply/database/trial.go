package database

import "github.com/primebft/prime/internal/apply/guard"

// Try is guard.Guard.Try for a database. One that had a state before its first trial is not cleared afterwards: the
// cluster may continue that state, and otherwise load has replaced it, which shows the same faults.
func (s *Store) Try(load, setVersion func() error) (undone bool, err error) {
	if !s.Unused() && !s.Guard.Trying() {
		return false, load()
	}
	return s.Guard.Try(guard.Trial{Target: s.db, Load: load, Clear: s.discard, SetVersion: setVersion})
}

// discard clears a database that is unused, or has the state from a trial. It is unused afterwards.
func (s *Store) discard() error {
	if !s.Unused() { // without a position, Begin saves no copy
		if err := s.store(encode(s.cluster, Point{})); err != nil {
			return err
		}
	}
	if err := s.Begin(); err != nil {
		return err
	}
	s.enter(unused, "it has no position")
	return nil
}
