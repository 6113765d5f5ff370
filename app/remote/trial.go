package remote

import (
	"errors"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// errTried ends a connection on which the replica assumes that the application has the snapshot of a trial.
var errTried = errors.New("the application has returned to its initial state after the trial of a reconfiguration")

// loadOrTry loads a snapshot. If that is for a trial, an application without a state returns to its initial one, and
// undone is true; see guard.Guard.Try.
func (s *session) loadOrTry(w *wire, a app.Snapshotter, at Position, from *pieces) (undone bool, err error) {
	load := func() error { return s.load(w, a, at, from) }
	_, _ = from.Read(nil) // for the marks
	hasState := s.last != (Position{}) || s.options.AnyPosition || s.use.Reused()
	if hasState || from.marks&appsocket.MarkTrial == 0 {
		return false, load()
	}
	err = recovered(func() (err error) {
		if s.db != nil {
			undone, err = s.db.Try(load, nil)
		} else {
			undone, err = s.guard.Try(guard.Trial{Target: a, Load: load})
		}
		return err
	})
	return undone, err
}

// endTrial has the session attach again, as a new process would.
func (s *session) endTrial(w *wire) error {
	s.last, s.forgot = Position{}, true
	_ = w.sock.Close() // the verdict has been written
	return &lostError{errTried}
}
