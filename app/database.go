package app

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
)

// Database is an application that keeps its state in its own database. Pass Durable(db) wherever an [Application] is
// expected. After a restart, the database is given only the records that it has not stored, and Restore is not called.
//
// The database stores a position beside its state: a value of at most 128 bytes that Prime encodes, and that identifies
// the cluster and the last record. The position is not part of the state, so Snapshot must not write it.
//
// These methods are called by one goroutine at a time. An error from any of them, except [ErrNoSnapshot], stops the
// replica or follower, whose Err method then wraps that error. Return errors only for local faults, such as a full
// disk. An invalid update must get an error result instead, or it would stop every replica.
//
// Prime refuses a database that has content but no position, and leaves the content in it. The optional method
//
//	Empty() (bool, error)
//
// reports whether such a database has no content. Without it, Prime compares its snapshots before and after Clear, and
// refuses a database that returns [ErrNoSnapshot].
//
// Keep all state in the database. If Query needs the time, store Record.Time with each write, but not with a query that
// is submitted as an update. Migrate data in Apply, because Version is called again at each start. Return copies of
// bytes that are valid only during a transaction.
//
// A database may lose its last transactions, but must never keep part of one, or a later one without an earlier one. A
// replica then delivers the records again, and a follower stops until it is restarted. If the database is a server that
// can restart while the replica runs, also compare the position in Apply, commit synchronously in Clear and Restore,
// and read only through Query: a direct read after a barrier is not checked.
//
// A Database may also have the methods that [Querier], [CallerQuerier], [Versioned] and [Interrupter] add to
// Application, and may be a [Reporter] or a [Migrator]. See docs/develop/application-state.md.
type Database interface {
	// Position reads the position of the last Apply that was committed, or returns nothing if there was none. Prime calls
	// it before each batch and after each query, to detect lost transactions, so it must not return a cached value.
	Position() ([]byte, error)
	// Apply executes the batch and stores the position, both in one atomic transaction. Like [Application]'s Deliver,
	// it must be deterministic, and returns one result for each record, even if [Record.Update] is false. With an empty
	// batch, it must only store the position. In a new database, that precedes Clear.
	//
	// A database server can lose transactions just after Position has returned. With a batch that is not empty, Apply
	// should then fail unless its transaction finds the position that Position returned last.
	Apply(batch []Record, position []byte) (results [][]byte, err error)
	// Snapshot captures the state after the last Apply, typically by starting a read-only transaction. Apply
	// may run before the snapshot is written, and must not change it. The same records must yield the same
	// bytes on every replica, so write the keys and values in order, and not the database's file. See [Snapshotter].
	Snapshot() (Snapshot, error)
	// Clear returns the database to its initial state. It is called before the first record and before each Restore,
	// and only once the cluster has answered or has supplied committed records or a checkpoint.
	Clear() error
	// Restore loads a snapshot into the cleared database, and must read until io.EOF. It is called only if the records
	// that the database lacks are no longer available, or if its state has diverged or cannot be trusted.
	//
	// Clear and Restore may use many transactions. Prime invalidates the position before them and stores a new one
	// afterwards, so it starts over after a crash.
	Restore(from io.Reader) error
}

// Durable returns the Application for a database. It can be passed to prime.Open, follow.Open and remote.Serve. It is a
// [Snapshotter] with the database's snapshots, so it can share a cluster with an in-memory application that writes the
// same bytes.
//
// To add behaviour, wrap the Database and not the result of Durable. Prime does not recognize a wrapped result: it
// rebuilds that database at each start, and refuses one that was used without the wrapper.
//
// A follower resumes from its database as long as the replicas hold the records that it lacks. Set its DataDir, or it
// may download a checkpoint at each start. It cannot be Stateless. Behind a follower's application socket, the database
// is rebuilt at each start, unless it equals the newest checkpoint and is not [Versioned].
func Durable(db Database) Snapshotter {
	d := &durable{db: db}
	switch q := db.(type) {
	case callerQuerier:
		return &durableCallerQuerier{d, q}
	case querier:
		return &durableQuerier{d, q}
	}
	return d
}

// DatabaseOf returns the database of an application that [Durable] returned, and nil for any other application.
func DatabaseOf(a Application) Database {
	switch d := a.(type) {
	case *durable:
		return d.db
	case *durableQuerier:
		return d.db
	case *durableCallerQuerier:
		return d.db
	}
	return nil
}

type querier interface {
	Query(payload []byte) (result []byte, ok bool)
}

type callerQuerier interface {
	QueryFrom(client [32]byte, payload []byte) (result []byte, ok bool)
}

type versioned interface {
	NewestVersion() int
	Version(version int, from uint64) error
}

type durableQuerier struct {
	*durable
	querier querier
}

func (d *durableQuerier) Query(payload []byte) ([]byte, bool) {
	return d.checked(d.querier.Query(payload))
}

type durableCallerQuerier struct {
	*durable
	querier callerQuerier
}

func (d *durableCallerQuerier) QueryFrom(client [32]byte, payload []byte) ([]byte, bool) {
	return d.checked(d.querier.QueryFrom(client, payload))
}

// checked withholds the answer of a database that has lost a batch.
func (d *durable) checked(result []byte, ok bool) ([]byte, bool) {
	result = bytes.Clone(result) // the next call may reuse its memory
	err := d.check()
	if d.last != nil && len(d.last) == 0 { // Position may report the failure of this query, which must not stop a batch
		_, err = d.db.Position()
	}
	return result, err == nil && ok
}

// durable adapts a Database. Replicas and followers call the database directly. Deliver and Restore serve callers that
// know nothing of positions: for them, the database starts empty, like a state in memory.
type durable struct {
	db   Database
	last []byte // the position of the last batch; empty after Clear, and nil before
}

// noPosition returns a new position for a database whose state must not be resumed: a zero and 8 random bytes. Package
// internal/apply/database reads it.
func noPosition() []byte { return binary.LittleEndian.AppendUint64([]byte{0}, rand.Uint64()) }

func (d *durable) clear() error {
	cleared, err := d.Claim("", func() error { return nil })
	if err != nil {
		return err
	}
	position, err := d.db.Position()
	if err != nil {
		return err
	}
	if len(position) > 0 && position[0] != 0 {
		return errors.New("the result of app.Durable is wrapped, so Prime cannot resume its database, which has a " +
			"position; wrap the Database instead, or start with an empty one")
	}
	d.last = nil
	if !cleared {
		if _, err := d.db.Apply(nil, noPosition()); err != nil {
			return err
		}
		if err := d.db.Clear(); err != nil {
			return err
		}
	}
	// If Clear removes the position, the rest of an interrupted Restore would look like content that Prime has not written.
	position, err = d.db.Position()
	if err == nil && len(position) == 0 {
		_, err = d.db.Apply(nil, noPosition())
	}
	if err == nil {
		d.last = []byte{}
	}
	return err
}

// check returns an error if the database has lost a batch.
func (d *durable) check() error {
	if len(d.last) == 0 {
		return nil
	}
	position, err := d.db.Position()
	if err == nil && !bytes.Equal(position, d.last) {
		err = errors.New("the database has lost transactions; restart, so that it is rebuilt from the cluster")
	}
	return err
}

func (d *durable) Deliver(batch []Record) [][]byte {
	prepare := d.check
	if d.last == nil {
		prepare = d.clear
	}
	if err := prepare(); err != nil {
		panic(err)
	}
	d.last = noPosition()
	results, err := d.db.Apply(batch, bytes.Clone(d.last))
	if err != nil {
		panic(err)
	}
	return results
}

func (d *durable) Restore(from io.Reader) error {
	if err := d.clear(); err != nil {
		return err
	}
	return d.db.Restore(from)
}

func (d *durable) Snapshot() (Snapshot, error) {
	if err := d.check(); err != nil {
		return nil, err
	}
	return d.db.Snapshot()
}

func (d *durable) NewestVersion() int {
	if v, ok := d.db.(versioned); ok {
		return v.NewestVersion()
	}
	return 0
}

func (d *durable) Version(version int, from uint64) error {
	if v, ok := d.db.(versioned); ok {
		return v.Version(version, from)
	}
	return nil
}

func (d *durable) Interrupt() {
	if i, ok := d.db.(interface{ Interrupt() }); ok {
		i.Interrupt()
	}
}

func (d *durable) String() string {
	if s, ok := d.db.(fmt.Stringer); ok {
		return s.String()
	}
	return fmt.Sprintf("%T", d.db)
}
