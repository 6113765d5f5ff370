package database

var errDetached = failure("its replica has stopped")

// Detach prevents further changes to the database and to Store.Dir. A replica calls it when it stops without waiting
// for a call of the application, because another replica may have opened both by the time that call returns.
func (s *Store) Detach() { s.detached.Store(true) }

// checkAttached must run between any call of the application and the next change.
func (s *Store) checkAttached() error {
	if s.detached.Load() {
		return errDetached
	}
	return nil
}
