// Package database resumes an application that stores its own state (app.Database). Replicas, followers and the
// application socket all call such an application through a Store. See docs/adr/0065-databases.md.
//
// After a start, the stream begins at a checkpoint or at its first record, which is usually before the stored position.
// The Store is then ahead: it skips records and checkpoints up to that position, and checks that they lead to it.
package database

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/app"
)

// moveAside is the remedy for a database that cannot be resumed.
const moveAside = "move the database aside and restart, so that it is rebuilt from the cluster"

// Error is a failure of a database, or a reason why it cannot be resumed.
type Error struct{ Err error }

// Error implements error.
func (e *Error) Error() string { return "cannot use the application's database: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

func failure(format string, args ...any) error { return &Error{fmt.Errorf(format, args...)} }

var errIncomplete = failure("records arrived after an incomplete Restore; restart, so that it is rebuilt from the " +
	"cluster")

// Store is an open database. One goroutine uses it, but any may call Ahead.
type Store struct {
	db      app.Database
	cluster [32]byte
	stored  Point // the database's position, while it is ahead
	ahead   atomic.Bool
	stale   bool      // the state cannot be resumed, and stays until the stream replaces it; ahead is set too
	chain   app.Chain // of the stream so far
	chained bool      // chain is known
	partial bool      // a Clear or Restore has not finished
	checked bool      // the position of a batch has been read back
}

// Open reads the position of a database, and clears the database if it is new. A zero cluster accepts any.
func Open(db app.Database, cluster [32]byte) (*Store, error) {
	s := &Store{db: db, cluster: cluster, chained: true}
	b, err := db.Position()
	if err != nil {
		return nil, failure("Position: %w", err)
	}
	p, err := decode(b)
	switch {
	case len(b) == 0 || err == nil && p.At == app.Position{}:
		return s, s.Begin()
	case isInvalid(b):
		return s, s.Distrust()
	case err != nil:
		return nil, &Error{err}
	case cluster != [32]byte{} && p.Cluster != cluster:
		return nil, failure("it belongs to cluster %x, and this is cluster %x; open the right database, or %s",
			p.Cluster[:4], cluster[:4], moveAside)
	}
	s.cluster, s.stored = p.Cluster, p.Point
	s.ahead.Store(true)
	return s, nil
}

// Ahead reports whether the stream has yet to reach the stored position, or to replace a distrusted state. Until then,
// the state must be neither read nor captured. It is false for a nil Store.
func (s *Store) Ahead() bool { return s != nil && s.ahead.Load() }

// Resuming reports whether the database is ahead with a state that the stream may confirm. It is false for a nil Store.
func (s *Store) Resuming() bool { return s.Ahead() && !s.stale }

// Stored returns the cluster and position that Open found. The position is zero if the state is no longer resumed.
func (s *Store) Stored() (cluster [32]byte, p Point) { return s.cluster, s.stored }

// Attach is for the application socket, where the replica skips the records up to the stored position itself, and sends
// no digests.
func (s *Store) Attach(cluster [32]byte) {
	s.cluster, s.chained = cluster, false
	s.ahead.Store(false)
}

// Invalidate makes the next start rebuild the database.
func (s *Store) Invalidate() error {
	_, err := s.commit(nil, invalid(), true)
	return err
}

// Distrust has the state replaced by the first checkpoint or record. It is not cleared before, because the cluster may
// turn out to have no other copy.
func (s *Store) Distrust() error {
	s.stored, s.stale = Point{}, true
	s.ahead.Store(true)
	return s.Invalidate()
}

// Begin returns the database to the start of the stream.
func (s *Store) Begin() error {
	if err := s.clear(); err != nil {
		return err
	}
	return s.settle(Point{})
}

// settle stores the position of a state that is complete again.
func (s *Store) settle(p Point) error {
	if _, err := s.commit(nil, encode(s.cluster, p), true); err != nil {
		return err
	}
	s.stored, s.chain.Sum, s.partial, s.stale = Point{}, p.Sum, false, false
	s.ahead.Store(false)
	return nil
}

func (s *Store) clear() error {
	s.partial, s.stored, s.stale = true, Point{}, s.Ahead() // after an interruption, there is nothing to resume
	if err := s.Invalidate(); err != nil {
		return err
	}
	if err := s.db.Clear(); err != nil {
		return failure("Clear: %w", err)
	}
	return nil
}

// Install continues the stream after a checkpoint, or at its start if c.At is zero. It calls restore, which passes the
// snapshot to its argument, only if the database does not have that state yet.
func (s *Store) Install(c Point, restore func(load func(io.Reader) error) error) (restored bool, err error) {
	if s.Resuming() && !s.stored.At.Less(c.At) {
		// If a later epoch continues before the stored position, a reset or a forced reconfiguration has discarded it.
		discarded := c.Epoch > s.stored.Epoch && (c.At != s.stored.At || c.Sum != s.stored.Sum)
		if !discarded {
			s.chain.Sum = c.Sum
			return false, s.pass(c)
		}
	}
	if c.At == (app.Position{}) {
		return false, s.Begin()
	}
	if err = restore(s.load); err == nil {
		err = s.settle(c)
	}
	return err == nil, err
}

func (s *Store) load(from io.Reader) error {
	if err := s.clear(); err != nil {
		return err
	}
	if err := s.db.Restore(from); err != nil {
		return failure("Restore: %w", err)
	}
	b, err := s.db.Position()
	switch {
	case err != nil:
		return failure("Position: %w", err)
	case !isInvalid(b): // a crash during such a Restore would leave a valid position with a part of the state
		return errors.Join(failure("Restore has set the position; store the position outside of the data that Snapshot "+
			"writes"), s.Invalidate())
	}
	return nil
}

// Skip returns how many records at the start of a batch the database has already. The caller passes the rest to Apply.
func (s *Store) Skip(batch []app.Record) (n int, err error) {
	if s.stale { // no checkpoint was installed
		if batch[0].Position() != (app.Position{Ordinal: 1, Index: 1}) {
			return 0, errIncomplete
		}
		return 0, s.Begin()
	}
	for ; n < len(batch) && s.Ahead(); n++ {
		r := &batch[n]
		if r.Epoch > s.stored.Epoch && s.stored.Sum != [32]byte{} {
			return n, errors.Join(failure("epoch %d has discarded its records from %s on; restart, so that it is rebuilt "+
				"from the cluster", r.Epoch, r.Position()), s.Invalidate())
		}
		s.chain.Add(*r)
		if err := s.pass(Point{r.Position(), r.Epoch, r.Time, s.chain.Sum}); err != nil {
			return n, err
		}
	}
	return n, nil
}

// pass checks that a point of the stream leads to the stored position. Only the digest there proves it. But the agreed
// time never decreases, so a stream that began after the database was written fails with its first records.
func (s *Store) pass(p Point) error {
	arrived := p.At == s.stored.At
	differs := s.stored.At.Less(p.At) || p.Time != UnknownTime && p.Time > s.stored.Time
	if arrived && s.stored.Sum != [32]byte{} {
		differs = p.Sum != s.stored.Sum
	}
	if differs {
		return failure("it has records up to %s that differ from those of the cluster at %s, for example because the "+
			"replicas' data directories were replaced; restore those directories, or %s", s.stored.At, p.At, moveAside)
	}
	s.ahead.Store(!arrived)
	return nil
}

// Apply executes records that follow the database's state, and stores the position of the last one.
func (s *Store) Apply(batch []app.Record) ([][]byte, error) {
	if s.partial {
		return nil, errIncomplete
	}
	last := &batch[len(batch)-1]
	p := Point{At: last.Position(), Epoch: last.Epoch, Time: last.Time}
	if s.chained {
		for i := range batch {
			s.chain.Add(batch[i])
		}
		p.Sum = s.chain.Sum
	}
	results, err := s.commit(batch, encode(s.cluster, p), !s.checked)
	s.checked = true
	return results, err
}

// commit calls the database's Apply. With check, it verifies that the position was stored.
func (s *Store) commit(batch []app.Record, position []byte, check bool) (results [][]byte, err error) {
	results, err = s.db.Apply(slices.Clone(batch), bytes.Clone(position)) // it may modify both
	switch {
	case err != nil:
		return nil, failure("Apply: %w", err)
	case len(results) != len(batch):
		return nil, failure("Apply returned %d results for %d records; it must return one for each record, in order",
			len(results), len(batch))
	case !check:
		return results, nil
	}
	stored, err := s.db.Position()
	if err != nil {
		return nil, failure("Position: %w", err)
	}
	if !bytes.Equal(stored, position) {
		return nil, failure("Position does not return the position of the last Apply; store it in every call of Apply, " +
			"even if the batch is empty")
	}
	return results, nil
}

// Snapshot captures the state. It returns app.ErrNoSnapshot while the database is ahead.
func (s *Store) Snapshot() (app.Snapshot, error) {
	if s.Ahead() {
		return nil, fmt.Errorf("%w: the database already has later records, up to %s", app.ErrNoSnapshot, s.stored.At)
	}
	taken, err := s.db.Snapshot()
	if err != nil && !errors.Is(err, app.ErrNoSnapshot) {
		return nil, failure("Snapshot: %w", err)
	}
	return taken, err
}
