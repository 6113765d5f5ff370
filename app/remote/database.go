package remote

import (
	"errors"
	"fmt"
	"io"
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
	if err := s.db.Open(o.Cluster, o.Log); err != nil {
		return fmt.Errorf("%w: %w", ErrState, err)
	}
	cluster, stored := s.db.Stored()
	o.Cluster, o.Epoch, s.last, s.epoch = cluster, stored.Epoch, stored.At, stored.Epoch
	return nil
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
		kind == appsocket.KindSnapshot
	if !needed || s.last != (Position{}) {
		return nil
	}
	err := s.use.CheckStart()
	if s.db != nil && s.db.Ahead() {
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
		return s.app.Deliver(slices.Clone(records)), nil // it may modify its batch
	}
	// The socket has no digests. If the epoch changed at the very record after which the replica resumed the stream, a
	// forced reconfiguration may have replaced records that the replica skipped.
	if !w.applied && s.last != (Position{}) && records[0].Epoch > s.epoch {
		if err := s.db.Invalidate(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrState, err)
		}
		s.blank, s.forgot = true, true
		return nil, &lostError{fmt.Errorf("the database is of epoch %d, and needs a snapshot of epoch %d", s.epoch,
			records[0].Epoch)}
	}
	w.applied, s.epoch = true, records[len(records)-1].Epoch
	results, err := s.db.Apply(records)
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
				return !from.faulty && (!ok || v.NewestVersion() == 0)
			}})
		})
	}
	if s.db == nil {
		return whole(func(from io.Reader) error { return s.guard.Restore(a, from) })
	}
	w.applied, s.epoch = true, max(s.epoch, s.options.Epoch)
	p := database.Point{At: at, Epoch: s.epoch, Time: database.UnknownTime}
	if _, versioned := app.DatabaseOf(s.app).(interface{ NewestVersion() int }); versioned || !s.db.MayEqual(p) {
		return s.db.Install(p, whole) // the socket does not say which version wrote the snapshot
	}
	if s.db.Equals(from) {
		return s.db.Settle(p)
	}
	if from.broken == nil { // the comparison has consumed a part of the snapshot
		s.db.Discard("it differs from the snapshot that the replica continues with")
		_ = w.sock.Close()
		from.broken = &lostError{errors.New("the snapshot is needed again for a Restore")}
	}
	return from.broken
}
