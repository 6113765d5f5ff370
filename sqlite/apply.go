package sqlite

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/fsutil"
)

// Reject returns an error that undoes a call of Execute like any other, but gives it a result of its own instead of
// Rules.Rejected, and is not logged. Query may return it too, with true.
func Reject(result []byte) error { return &rejection{bytes.Clone(result)} }

type rejection struct{ result []byte }

func (r *rejection) Error() string { return "rejected: " + string(r.result) }

// attempt is the execution of a batch or a query, in one transaction.
//
// Under the rules before 9, an exhausted AUTOINCREMENT counter can end the whole transaction. The batch then starts
// again, and skips the call that failed. Its results therefore do not depend on where a batch begins.
type attempt struct {
	db      *DB
	conn    *conn
	version int // of the application
	state   state
	calls   int           // so far
	lost    map[int]error // the errors of the calls that ended a transaction, by their number

	log              *slog.Logger // of upgrades
	migrationFailure error
}

var errAgain = errors.New("the transaction has ended")

// transact runs f in a transaction that it leaves open.
func (db *DB) transact(begin string, f func(*attempt) error) error {
	a := &attempt{db: db, conn: db.conn, version: db.version, lost: map[int]error{}, log: db.rules.Log}
	for {
		a.calls = 0
		var err error
		a.state, err = db.begin(begin == "BEGIN IMMEDIATE")
		if err == nil {
			err = db.conn.useState(a.state)
		}
		if err == nil {
			err = f(a)
		}
		if err != errAgain {
			return err
		}
	}
}

// savepoint returns only local errors.
func (c *conn) savepoint() error {
	err := c.exec("SAVEPOINT call")
	if err != nil && !local(err) {
		return &sqlError{code: lib.SQLITE_INTERNAL, text: err.Error()}
	}
	return err
}

// isolate runs f, which reports whether it has created the savepoint, and undoes its changes if it fails. failure is
// the same on all replicas. err is errAgain or a local fault.
func (a *attempt) isolate(f func() (saved bool, failure error)) (failure, err error) {
	a.calls++
	if failure := a.lost[a.calls]; failure != nil {
		return failure, nil
	}
	c := a.conn
	saved, failure := f()
	if saved && failure == nil && c.violatesDeferredKey() {
		failure = errDeferredKey
	}
	switch {
	case local(failure):
		return nil, failure
	case !c.inTransaction():
		a.lost[a.calls] = failure
		return nil, errAgain
	case !saved:
		return failure, nil
	case failure != nil:
		return failure, c.script("ROLLBACK TO call", "RELEASE call")
	}
	return nil, c.exec("RELEASE call")
}

// resultOf returns a copy of the result of a call, which may reuse its buffer.
func (a *attempt) resultOf(result []byte, failure error) []byte {
	if r, ok := errors.AsType[*rejection](failure); ok {
		result = r.result
	} else if failure != nil {
		result = a.db.rules.Rejected
	}
	return bytes.Clone(result)
}

// query calls Rules.Query.
func (a *attempt) query(r *request, payload []byte) (result []byte, ok bool, err error) {
	if a.db.rules.Query == nil {
		return nil, false, nil
	}
	a.conn.files.inQuery = !r.ordered()
	defer func() { a.conn.files.inQuery = false }()
	failure, err := a.call(r, "Query", readOnly, func(tx *Tx) (err error) {
		result, ok, err = a.db.rules.Query(tx, r.client, bytes.Clone(payload))
		return err
	})
	// A failure ends an ordered call, which stored histories rely on. It never confirms a query to a reader, which may
	// then order the payload: in a later state, Query could return false, and Execute would run.
	if !ok && (failure == nil || !r.ordered()) {
		return nil, false, err
	}
	return a.resultOf(result, failure), true, err
}

// upgrade brings the database to a protocol version, and then to the application version.
func (a *attempt) upgrade(rules int) error {
	if feature.SQLGuarantees.In(rules) && !a.state.rules9() {
		log, begun := a.log, time.Now()
		if a.state.attempted == 0 { // a new database
			log = slog.New(slog.DiscardHandler)
		}
		log.Info("sqlite: converting the database to rules 9")
		if err := a.raiseRules(); err != nil {
			return err
		}
		log.Info("sqlite: converted the database to rules 9", "duration", time.Since(begun))
	}
	return a.migrate()
}

// prepare does what precedes the functions of Rules for a record.
func (a *attempt) prepare(r app.Record) error {
	a.state.time, a.db.conn.files.now = r.Time, r.Time
	return a.upgrade(r.Rules)
}

func (a *attempt) execute(r app.Record) (result []byte, err error) {
	if err := a.prepare(r); err != nil {
		return nil, err
	}
	if r.Index == 1 && a.state.rules9() {
		if err := a.conn.log.advance(r.Time); err != nil {
			return nil, err
		}
	}
	rules := &a.db.rules
	if r.Index == 1 && rules.Advance != nil {
		if err := a.advance(r.Time); err != nil {
			return nil, err
		}
	}
	if !r.Update() {
		return nil, nil
	}
	request := a.orderedRequest(r)
	result, ok, err := a.query(request, r.Payload)
	if ok || err != nil {
		return result, err
	}
	r.Payload = bytes.Clone(r.Payload) // Execute may modify it, and the batch may start again
	failure, err := a.call(request, "Execute", writable, func(tx *Tx) (err error) {
		result, err = rules.Execute(tx, r)
		return err
	})
	return a.resultOf(result, failure), err
}

// Apply implements [app.Database].
func (db *DB) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	results := make([][]byte, len(batch))
	var after state
	execute := func(a *attempt) (err error) {
		if len(batch) > 0 {
			if err := db.mayExecute(a.state); err != nil {
				return err
			}
		}
		for i, r := range batch {
			results[i], err = a.execute(r)
			if err != nil {
				return err
			}
		}
		a.state.position, a.state.sizes = position, db.conn.catalog.encode()
		if err := db.conn.log.finish(&a.state); err != nil {
			return err
		}
		after = a.state
		return db.conn.storePosition(a.state)
	}
	err := db.use(func(*conn) error {
		db.activity.CompareAndSwap(idle, applying)
		defer db.activity.CompareAndSwap(interrupted, idle)
		defer db.activity.CompareAndSwap(applying, idle)
		if err := db.transact("BEGIN IMMEDIATE", execute); err != nil {
			return err
		}
		if err := db.commit(after); err != nil {
			return err
		}
		db.publish(after)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return results, nil
}

// QueryFrom answers a query with Rules.Query. After a local fault it returns false, and Position returns the error.
// If the query only lacks space for its temporary files, Position returns the error once, and the DB stays usable.
// Prime calls Position after each query, and gives no answer after an error. So only Prime may call this method on a
// database that a replica or follower uses.
func (db *DB) QueryFrom(client [32]byte, payload []byte) (result []byte, ok bool) {
	if db.rules.Query == nil {
		return nil, false
	}
	// Only a record stores a migration. A query that precedes it, as in a new cluster, migrates and rolls back.
	err := db.use(func(*conn) error {
		return db.transact("BEGIN", func(a *attempt) (err error) {
			a.log = slog.New(slog.DiscardHandler)
			rules := 0
			if a.state.attempted == 0 {
				rules = feature.SQLGuarantees.Since()
			}
			if err := a.upgrade(rules); err != nil {
				return err
			}
			result, ok, err = a.query(a.unorderedRequest(client), payload)
			if fsutil.LacksSpace(err) {
				db.logLimit.Do(func() { db.rules.Log.Warn("sqlite: a query lacks disk space", "error", err) })
				db.queryFault, ok, err = fmt.Errorf("cannot query the %s: %w", db, err), false, nil
			}
			return err
		})
	})
	if err != nil {
		return nil, false
	}
	return result, ok
}
