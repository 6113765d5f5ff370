// Package database resumes an application that stores its own state (app.Database). Replicas, followers and the
// application socket all call such an application through a Store. See
// docs/adr/0019-two-ways-to-an-applications-state.md.
//
// After a start, the stream begins at a checkpoint or at its first record, which is usually before the stored position.
// The Store is then ahead: it skips records and checkpoints up to that position, and checks that they lead to it.
package database

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/guard"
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

// ErrPositionLost says that the database no longer continues the stream. The caller calls Open again, and rebuilds the
// database from the position that it has then.
var ErrPositionLost = errors.New("it has lost its position")

func errOtherHistory(stored, at app.Position) error {
	return failure("it has records up to %s that differ from those of the cluster at %s, for example because the "+
		"replicas' data directories were replaced; restore those directories, or %s", stored, at, moveAside)
}

var errIncomplete = failure("records arrived after an incomplete Restore; restart, so that it is rebuilt from the " +
	"cluster")

// state is how a database relates to the stream. Only a current database may be read.
type state = int32

const (
	distrusted state = iota // it stays as it is until a checkpoint or the first record replaces it
	unused                  // it has no records of this stream
	resuming                // the stream has yet to reach its position
	current
)

// Store is a database with its position. One goroutine uses it, but any may call Ahead and Detach.
type Store struct {
	Guard    guard.Guard // of the database's Snapshot and Restore
	Dir      string      // for a copy of content that may exist nowhere else; may be empty
	Follower bool        // the database belongs to a follower
	// ForcedSince reports whether a forced reconfiguration may have followed an epoch. It may be nil.
	ForcedSince func(epoch uint32) bool
	// Unverified says that the state is older than the replica's directory, so it may be of another history.
	Unverified bool

	db      app.Database
	log     *slog.Logger
	cluster [32]byte
	state   atomic.Int32
	why     string    // it is distrusted or unused
	stored  Point     // its position, while it is resuming
	chain   app.Chain // of the stream so far
	chained bool      // chain is known
	checked bool      // the position of a batch has been read back
	last    []byte    // the position that the database must have
	copy    saved

	detached atomic.Bool
}

// New returns the store of a database. Call Open next.
func New(db app.Database) *Store { return &Store{db: db, chained: true} }

// Open reads the position, also after ErrPositionLost. It modifies the database only to finish an interrupted claim. A
// zero cluster accepts any.
func (s *Store) Open(cluster [32]byte, log *slog.Logger) error {
	s.cluster, s.log, s.chain = cluster, log, app.Chain{}
	b, err := s.db.Position()
	if err == nil && len(b) > 0 && b[0] == formatClaim {
		if _, err := s.claim(); err != nil {
			return err
		}
		b, err = s.db.Position()
	}
	if err != nil {
		return failure("Position: %w", err)
	}
	s.last = bytes.Clone(b)
	switch p, err := decode(b); {
	case len(b) == 0 || err == nil && p.At == app.Position{}:
		s.enter(unused, "it has no position")
	case isInvalid(b):
		s.enter(distrusted, "its position was invalidated")
		s.Guard.Changed()
	case err != nil:
		return &Error{err}
	case cluster != [32]byte{} && p.Cluster != cluster:
		return failure("it belongs to cluster %x, and this is cluster %x; open the right database, or %s",
			p.Cluster[:4], cluster[:4], moveAside)
	case p.Format == formatSuspect:
		s.enter(distrusted, "its position was invalidated")
		s.Guard.Changed()
		s.cluster = p.Cluster
	default:
		s.enter(resuming, "")
		s.Guard.Changed()
		s.cluster, s.stored = p.Cluster, p.Point
	}
	return nil
}

func (s *Store) enter(next state, why string) {
	s.stored, s.why, s.Unverified = Point{}, why, s.Unverified && next != current
	s.state.Store(next)
}

// Ahead reports whether the stream has yet to reach the stored position, or to replace the state. Until then, the state
// must be neither read nor captured.
func (s *Store) Ahead() bool { return s.state.Load() != current }

// Resuming reports whether the database is ahead with a state that the stream may confirm.
func (s *Store) Resuming() bool { return s.state.Load() == resuming }

// Unused reports whether the database has no records of this stream, and has not been initialized.
func (s *Store) Unused() bool { return s.state.Load() == unused }

// Stored returns the cluster and position that Open found. The position is zero unless the database is resuming.
func (s *Store) Stored() (cluster [32]byte, p Point) { return s.cluster, s.stored }

// Epoch returns the epoch of the database's last record, even if its state is distrusted; 0 if it has none.
func (s *Store) Epoch() uint32 { p, _ := decode(s.last); return p.Epoch }

// Attach is for the application socket, where the replica skips the records up to the stored position itself, and sends
// no digests. first is for NoteReset.
func (s *Store) Attach(cluster [32]byte, first uint32) {
	s.cluster, s.chained = cluster, false
	s.NoteReset(first)
	if s.Resuming() {
		s.enter(current, "")
	}
}

// Check returns ErrPositionLost if the database has lost transactions, as a server does that crashes or fails over
// between two calls. The caller of a query runs it afterwards, and drops the answer after any error.
func (s *Store) Check() error {
	b, err := s.db.Position()
	switch {
	case err != nil:
		return failure("Position: %w", err)
	case bytes.Equal(b, s.last), isInvalid(b) && isInvalid(s.last): // Clear may remove the position
		return nil
	}
	found, _ := decode(b)
	want, _ := decode(s.last)
	s.enter(distrusted, "it has lost transactions")
	return failure("%w %s, and is at %s, as after a crash or failover of its server; restart, so that it catches up",
		ErrPositionLost, want.At, found.At)
}

// Invalidate makes the next start rebuild the database. The position still says which state it has.
func (s *Store) Invalidate() error {
	p, err := decode(s.last)
	if err != nil || p.At == (app.Position{}) {
		return nil // no start resumes it
	}
	p.Format = formatSuspect
	return s.store(p.encode())
}

// NoteReset takes the epoch in which the stream began. A database of an earlier epoch is then treated as a new one.
func (s *Store) NoteReset(first uint32) {
	if p, err := decode(s.last); err == nil && p.At != (app.Position{}) && p.Epoch < first {
		s.enter(unused, "the cluster has been reset")
	}
}

// Distrust has the state replaced by the first checkpoint or record. It is not cleared before, because the cluster may
// turn out to have no other copy.
func (s *Store) Distrust(why string) error {
	s.log.Warn("the application's database will be rebuilt from the cluster", "why", why, "had", s.stored.At.String())
	s.enter(distrusted, why)
	return s.Invalidate()
}

// Abandon is Distrust for a state that the stream has begun to skip. It returns ErrPositionLost unless it fails.
func (s *Store) Abandon(why string) error {
	return cmp.Or(s.Distrust(why), failure("%w: %s; restart, so that it is rebuilt from the cluster", ErrPositionLost, why))
}

// Doubt has the next checkpoint replace the state, even at an equal or later position, unless their snapshots are equal.
func (s *Store) Doubt() {
	s.why, s.stored = "its state is not known to equal the checkpoint that replaces it", Point{}
}

// Begin returns the database to the start of the stream.
func (s *Store) Begin() error { return s.begin(Point{Time: UnknownTime}) }

// begin is Begin before a point of the stream.
func (s *Store) begin(first Point) error {
	if err := s.clear(Point{Epoch: first.Epoch, Time: first.Time}); err != nil {
		return err
	}
	s.Guard.Cleared()
	return s.Settle(Point{})
}

// Settle stores the position of a complete state.
func (s *Store) Settle(p Point) error {
	if err := s.Check(); err != nil {
		return err
	}
	if err := s.store(encode(s.cluster, p)); err != nil {
		return err
	}
	if s.copy.supersededBy(p) {
		s.dropCopy()
	}
	s.chain.Sum = p.Sum
	s.enter(current, "")
	return nil
}

// claim returns an error if the database has content that Prime has not written. It may clear an empty database.
func (s *Store) claim() (cleared bool, err error) {
	cleared, err = app.Durable(s.db).(interface {
		Claim(string, func() error) (bool, error)
	}).Claim(s.Dir, s.checkAttached)
	if err != nil {
		return false, &Error{err}
	}
	return cleared, nil
}

// clear returns the database to its initial state, without a valid position. The stream then continues at next.
func (s *Store) clear(next Point) error {
	cleared, err := false, s.Check()
	if err == nil && len(s.last) == 0 {
		cleared, err = s.claim()
	}
	if err == nil {
		err = s.preserve(next)
	}
	if err != nil {
		return err
	}
	had, damaged := decode(s.last)
	recordless := damaged == nil && had.At == app.Position{}
	if len(s.last) > 0 && !recordless { // without a position, claim has found it empty
		s.log.Warn("clearing the application's database to reload it from the cluster's state",
			"why", cmp.Or(s.why, "the records that continue its state are unavailable"))
	}
	s.enter(distrusted, "a Restore was interrupted")
	if err := cmp.Or(s.store(invalid()), s.checkAttached()); err != nil || cleared {
		return err
	}
	if err := s.db.Clear(); err != nil {
		return failure("Clear: %w", err)
	}
	// If Clear removes the position, the rest of an interrupted Restore would look like content that Prime has not written.
	switch position, err := s.db.Position(); {
	case err != nil:
		return failure("Position: %w", err)
	case len(position) == 0:
		return s.store(invalid())
	}
	return nil
}

// contains reports whether the stored position continues a checkpoint. If a later epoch continues before that position,
// a reset or a forced reconfiguration has discarded it.
func (s *Store) contains(c Point) bool {
	discarded := c.Epoch > s.stored.Epoch && (c.At != s.stored.At || c.Sum != s.stored.Sum)
	return s.Resuming() && s.stored.At != app.Position{} && !s.stored.At.Less(c.At) && !discarded
}

// MayEqual reports whether Install would replace a trusted state. The caller then tries Equals and Settle first,
// because the missing records may have changed nothing.
func (s *Store) MayEqual(c Point) bool {
	return c.At.Ordinal > 0 && s.state.Load() >= resuming && !s.contains(c)
}

// Equals reports whether the database's snapshot has exactly the given bytes. No other snapshot may be open.
func (s *Store) Equals(snapshot io.Reader) bool {
	own, err := s.Guard.Snapshot(s.db.Snapshot)
	if err != nil {
		return false
	}
	defer own.Release()
	c := &comparer{with: bufio.NewReaderSize(snapshot, 64<<10)}
	if _, err := own.WriteTo(c); err != nil || c.err != nil {
		return false
	}
	_, err = c.with.ReadByte()
	return err == io.EOF
}

// comparer is a writer that fails at the first difference from a reader.
type comparer struct {
	with *bufio.Reader
	err  error
}

func (c *comparer) Write(b []byte) (int, error) {
	for part := range slices.Chunk(b, c.with.Size()) {
		if theirs, _ := c.with.Peek(len(part)); !bytes.Equal(part, theirs) {
			c.err = errors.New("the snapshot is not needed any more")
			return 0, c.err
		}
		_, _ = c.with.Discard(len(part))
	}
	return len(b), nil
}

// Install continues the stream after a checkpoint, or at its start if c.At is zero. It calls restore, which passes the
// snapshot to its argument, only if the stored position does not continue the checkpoint.
func (s *Store) Install(c Point, restore func(load func(io.Reader) error) error) error {
	switch {
	case s.contains(c):
		s.chain.Sum = c.Sum
		return s.pass(c)
	case c.At == app.Position{} && c.Time == UnknownTime:
		return s.Begin()
	case c.At == app.Position{}: // with the epoch and time of the first record
		return s.begin(c)
	}
	if err := restore(func(from io.Reader) error { return s.load(c, from) }); err != nil {
		return err
	}
	return s.Settle(c)
}

func (s *Store) load(c Point, from io.Reader) error {
	before := s.last
	if err := cmp.Or(s.clear(c), s.checkAttached()); err != nil {
		return err
	}
	if err := s.Guard.Restore(s.db, from); err != nil {
		return failure("Restore: %w", err)
	}
	b, err := s.db.Position()
	switch {
	case err != nil:
		return failure("Position: %w", err)
	case !isInvalid(b) && !bytes.Equal(b, before): // a crash would leave a valid position with a part of the state
		return errors.Join(failure("Restore has set the position; store the position outside of the data that Snapshot "+
			"writes"), s.store(invalid()))
	}
	return nil
}

// Skip returns how many records at the start of a batch the database has already. The caller passes the rest to Apply.
func (s *Store) Skip(batch []app.Record) (n int, err error) {
	if s.Ahead() && !s.Resuming() { // no checkpoint was installed
		if batch[0].Position() != (app.Position{Ordinal: 1, Index: 1}) {
			return 0, errIncomplete
		}
		return 0, s.begin(Point{Epoch: batch[0].Epoch, Time: batch[0].Time})
	}
	for ; n < len(batch) && s.Ahead(); n++ {
		r := &batch[n]
		if r.Epoch > s.stored.Epoch && s.stored.Sum != [32]byte{} {
			return n, s.Abandon(fmt.Sprintf("epoch %d has discarded its records from %s on", r.Epoch, r.Position()))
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
		return errOtherHistory(s.stored.At, p.At)
	}
	if arrived {
		s.enter(current, "")
	}
	return nil
}

// Apply executes records that follow the database's state, and stores the position of the last one.
func (s *Store) Apply(batch []app.Record) ([][]byte, error) {
	if s.Ahead() {
		return nil, errIncomplete
	}
	if err := s.Check(); err != nil {
		return nil, err
	}
	s.Guard.Executes(batch)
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
	if err == nil && s.copy.repeatedBy(batch) {
		s.dropCopy()
	}
	return results, err
}

// store sets the position.
func (s *Store) store(position []byte) error {
	_, err := s.commit(nil, position, true)
	return err
}

// commit calls the database's Apply. With check, it verifies that the position was stored.
func (s *Store) commit(batch []app.Record, position []byte, check bool) (results [][]byte, err error) {
	if err := s.checkAttached(); err != nil {
		return nil, err
	}
	results, err = s.db.Apply(slices.Clone(batch), bytes.Clone(position)) // it may modify both
	if err != nil {
		if lost := s.Check(); errors.Is(lost, ErrPositionLost) { // its transaction may have found another position
			return nil, fmt.Errorf("%w (Apply: %w)", lost, err)
		}
		return nil, failure("Apply: %w", err)
	}
	s.last = position
	switch {
	case len(results) != len(batch):
		return nil, failure("Apply returned %d results for %d records; it must return one for each record, in order",
			len(results), len(batch))
	case !check:
		return results, nil
	}
	results = slices.Clone(results) // the next call may reuse their memory
	for i := range results {
		results[i] = bytes.Clone(results[i])
	}
	stored, err := s.db.Position()
	if err != nil {
		return nil, failure("Position: %w", err)
	}
	if !bytes.Equal(stored, position) {
		return nil, failure("Position does not return the position of the last Apply; store it in every call of Apply, " +
			"even if the batch is empty; if the database has lost transactions instead, restart")
	}
	return results, nil
}

// Snapshot captures the state. It returns app.ErrNoSnapshot while the database is ahead.
func (s *Store) Snapshot() (app.Snapshot, error) {
	if s.Ahead() {
		return nil, fmt.Errorf("%w: the database already has later records, up to %s", app.ErrNoSnapshot, s.stored.At)
	}
	if err := s.Check(); err != nil { // not afterwards: a call may wait until the snapshot is released
		return nil, err
	}
	taken, err := s.Guard.Snapshot(s.db.Snapshot)
	if err != nil && !errors.Is(err, app.ErrNoSnapshot) {
		return nil, failure("Snapshot: %w", err)
	}
	return taken, err
}
