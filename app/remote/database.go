package remote

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/guard"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// openDatabase takes the position from the application's database, if it has one.
func (s *session) openDatabase(dir string) error {
	db := app.DatabaseOf(s.app)
	if db == nil {
		return nil
	}
	o := &s.options
	if o.After != (Position{}) || o.AnyPosition || o.Epoch != 0 {
		return errors.New("remote: an app.Database reports its own position; do not set Options.After, AnyPosition or Epoch")
	}
	s.db = database.New(db)
	s.db.Dir, s.guard = dir, &s.db.Guard
	return s.readPosition()
}

// readPosition makes the session continue where its database is. The replica skips the records before that.
func (s *session) readPosition() error {
	if err := s.db.Open(s.options.Cluster, s.options.Log); err != nil {
		return fmt.Errorf("%w: %w", ErrState, err)
	}
	cluster, stored := s.db.Stored()
	s.options.Cluster, s.options.Epoch, s.last, s.epoch = cluster, s.db.Epoch(), stored.At, s.db.Epoch()
	s.kept, s.blank, s.forgot = nil, false, true
	return nil
}

// rebuild turns the error that has ended a connection into a lostError, if the next one can repair the database.
func (s *session) rebuild(cause error) (err error) {
	switch {
	case s.db == nil:
		return cause
	case errors.Is(cause, database.ErrPositionLost):
		err = s.readPosition()
	case errors.Is(cause, ErrAhead) && s.last != Position{}:
		if err := s.db.Distrust("the replica or follower cannot verify it"); err != nil {
			return fmt.Errorf("%w: %w", ErrState, err)
		}
		err = s.readPosition()
	case errors.Is(cause, ErrForeign) && s.options.Epoch != 0: // after a reset; another cluster refuses it again
		s.db.NoteReset(math.MaxUint32) // this modifies nothing before a Welcome
		s.options.Epoch, s.last, s.epoch, s.kept = 0, Position{}, 0, nil
	default:
		return cause
	}
	return cmp.Or[error](err, &lostError{cause})
}

// checkDatabase ends the connection if the database has lost transactions, or its server is down. The replica then
// counts the query or snapshot as unanswered.
func (s *session) checkDatabase(w *wire) error {
	if s.db == nil {
		return nil
	}
	err := s.db.Check()
	if err != nil && !errors.Is(err, database.ErrPositionLost) {
		_ = w.sock.Close()
		return &lostError{err}
	}
	return err
}

// lastRecord has an app.Resumer make its state durable, and returns its position. For any other application, it returns
// the position that the session knows.
func (s *session) lastRecord() (epoch uint32, at Position, err error) {
	r, ok := s.app.(app.Resumer)
	if !ok || app.WayOf(r) != app.OwnWay {
		return s.options.Epoch, s.last, nil
	}
	if epoch, at, err = r.LastRecord(); err != nil {
		return 0, at, fmt.Errorf("%w: LastRecord: %w", ErrState, err)
	}
	if at == (Position{}) {
		epoch = 0 // so that it gets Reset
	}
	return epoch, at, nil
}

// noteState tells the guards which state the application starts with.
func (s *session) noteState() {
	s.guard.RealTime = true
	resumes := s.last != (Position{}) || s.options.AnyPosition
	if resumes || s.use.Reused() {
		s.guard.Changed()
	}
	if _, resumer := s.app.(app.Resumer); resumes || resumer || s.db != nil {
		s.use.Replaced()
	}
}

// prepareState precedes a frame that needs the initial state. It clears a database without a valid position, and
// refuses an application with the state of an earlier Serve. No such frame comes before the cluster has answered.
func (s *session) prepareState(kind byte) error {
	needed := kind == appsocket.KindRecords || kind == appsocket.KindRole || kind == appsocket.KindQuery ||
		kind == appsocket.KindQueries || kind == appsocket.KindSnapshot
	if !needed || s.last != (Position{}) {
		return nil
	}
	err := s.use.CheckStart()
	if s.db != nil && s.db.Ahead() && kind != appsocket.KindRecords { // apply compares the first record's time
		err = s.db.Begin()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrState, err)
	}
	return nil
}

// apply gives the application records that it has not seen.
func (s *session) apply(w *wire, records []app.Record) ([][]byte, error) {
	s.use.Begin()
	if s.db == nil {
		s.guard.Executes(records)
		s.epoch = records[len(records)-1].Epoch
		return s.app.Deliver(slices.Clone(records)), nil // it may modify its batch
	}
	// The socket has no digests. If the epoch changed at the very record after which the replica resumed the stream, a
	// forced reconfiguration may have replaced records that the replica skipped.
	if !w.applied && s.last != (Position{}) && records[0].Epoch > s.epoch {
		return nil, fmt.Errorf("%w: %w", ErrState, s.db.Abandon(fmt.Sprintf("epoch %d may have discarded its last records",
			records[0].Epoch)))
	}
	w.applied, s.epoch = true, records[len(records)-1].Epoch
	var results [][]byte
	_, err := s.db.Skip(records) // it only clears a database that starts at the first record
	if err == nil {
		results, err = s.db.Apply(records)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrState, err)
	}
	return results, nil
}

// load replaces the application's state with a snapshot.
func (s *session) load(w *wire, a app.Snapshotter, at Position, from *pieces) error {
	s.use.Begin()
	s.use.Replaced()
	whole := func(restore func(io.Reader) error) error {
		return recovered(func() error {
			return restore(&guard.Source{Reader: from, Comparable: func() bool {
				v, ok := s.app.(app.Versioned)
				return from.marks&appsocket.MarkFaulty == 0 && (!ok || v.NewestVersion() == 0)
			}})
		})
	}
	if s.db == nil {
		return whole(func(from io.Reader) error { return s.guard.Restore(a, from) })
	}
	w.applied, s.epoch = true, max(s.epoch, s.options.Epoch)
	_, _ = from.Read(nil) // for the marks
	if from.broken != nil {
		return from.broken
	}
	s.db.ForcedSince = func(uint32) bool { return from.marks&appsocket.MarkForced != 0 }
	p := database.Point{At: at, Epoch: s.epoch, Time: database.UnknownTime}
	if _, versioned := app.DatabaseOf(s.app).(interface{ NewestVersion() int }); versioned || !s.db.MayEqual(p) {
		return s.db.Install(p, whole) // the socket does not say which version wrote the snapshot
	}
	if s.db.Equals(from) {
		return s.db.Settle(p)
	}
	if from.broken != nil {
		return from.broken
	}
	return s.db.Abandon("it differs from the replica's snapshot") // the comparison has consumed a part of that
}
