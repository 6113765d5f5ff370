package appsocket

import "time"

// unfinished describes records during which the application's process has disconnected.
type unfinished struct {
	until    Position  // the last record that a process had received; zero once that is acknowledged
	repeated time.Time // when a second process disconnected; zero if there was only one
}

// noteDisconnect records that a process has gone without acknowledging the records up to a position.
func (u *unfinished) noteDisconnect(sent Position) {
	if u.until != (Position{}) && u.repeated.IsZero() {
		u.repeated = time.Now()
	}
	if u.until.Less(sent) {
		u.until = sent
	}
}

// noteProgress takes the position of the application's state.
func (u *unfinished) noteProgress(at Position) {
	if !at.Less(u.until) {
		*u = unfinished{}
	}
}

// Unfinished returns the last record that a process has received and left unacknowledged; zero if there is none. since
// is when a second process did so, which shows a restart loop; zero if none has.
func (s *Server) Unfinished() (until Position, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unfinished.noteProgress(s.last) // a jump acknowledges nothing
	return s.unfinished.until, s.unfinished.repeated
}
