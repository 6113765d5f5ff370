package appsocket

import "github.com/primebft/prime/app"

// firstState is the check of the state that a process brings to a new replica. It is under the server's lock.
type firstState struct {
	checked        func() error // nil if no check is pending
	fromCheckpoint bool
}

// CheckFirstState declares that the replica has never delivered a record, so a stored state may be another cluster's.
// A process with application-managed transfer then needs a transfer, unless it names the cluster, or is exactly at the
// checkpoint from which the replica begins. checked is called under the server's lock, before the first record is sent.
func (s *Server) CheckFirstState(fromCheckpoint bool, checked func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.first = firstState{checked, fromCheckpoint}
	if s.owner != nil && s.has != (Position{}) && s.doubts(s.declared) {
		s.withhold(s.owner, s.has)
	}
	s.wake()
}

// doubts reports whether a process has a state of unknown origin. One that attaches again may have the cluster's ID
// from Welcome. The caller holds the lock.
func (s *Server) doubts(a *Attach) bool {
	return s.first.checked != nil && a.Way == app.OwnWay && a.Resume && a.After != Position{} &&
		(a.Cluster == [32]byte{} || a.Again)
}

// withhold sets a process's position aside for checkFirstState. The caller holds the lock.
func (s *Server) withhold(o *owner, after Position) {
	o.claimed, s.has, s.skip = after, Position{}, Position{}
}

// checkFirstState accepts a withheld position or starts a transfer, and ends the check once the state is usable. The
// caller holds the lock.
func (o *owner) checkFirstState() error {
	s := o.server
	switch {
	case o.claimed == Position{}:
	case o.claimed == s.jump.position():
		s.has, s.lost = o.claimed, false
	case s.first.fromCheckpoint && s.jump == nil && len(s.rest()) == 0 && s.last == Position{}:
		return nil // the checkpoint is still to come
	default:
		s.lose(o)
	}
	if o.claimed = (Position{}); s.first.checked == nil || s.lost {
		return nil
	}
	err := s.first.checked()
	if err == nil {
		s.first = firstState{}
	}
	return err
}
