package remote

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

// openDatabase takes the position from the application's database, if it has one.
func (s *session) openDatabase() error {
	db := app.DatabaseOf(s.app)
	if db == nil {
		return nil
	}
	o := &s.options
	if o.After != (Position{}) || o.AnyPosition || o.Epoch != 0 {
		return errors.New("remote: an app.Database reports its own position; do not set Options.After, AnyPosition or Epoch")
	}
	s.db = database.New(db)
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

// prepareDatabase clears a database without a valid position when a frame needs the initial state. The replica sends
// no such frame before the cluster has answered.
func (s *session) prepareDatabase(kind byte) error {
	needed := kind == appsocket.KindRecords || kind == appsocket.KindRole || kind == appsocket.KindQuery ||
		kind == appsocket.KindSnapshot
	if !needed || s.db == nil || !s.db.Ahead() || s.last != (Position{}) {
		return nil
	}
	if err := s.db.Begin(); err != nil {
		return fmt.Errorf("%w: %w", ErrState, err)
	}
	return nil
}

// apply gives the application records that it has not seen.
func (s *session) apply(w *wire, records []app.Record) ([][]byte, error) {
	if s.db == nil {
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
	whole := func(restore func(io.Reader) error) error {
		if err := restore(from); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, from) // the rest of the snapshot
		return err
	}
	if s.db == nil {
		return whole(a.Restore)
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
