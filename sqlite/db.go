package sqlite

import (
	"cmp"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Rules is the part of a service that its author writes. It must be the same on all replicas, except for Log.
//
// The functions must be deterministic, and must keep all state in the database: they may be called again for the same
// record. If one returns an error or panics, its changes are undone.
type Rules struct {
	// Migrations has one SQL script for each application version, from 0. The script of a version runs before its first
	// record. Append to the list, and never edit it. A version without a schema change has an empty script.
	// [ReadMigrations] reads the list from files.
	Migrations []string
	// Execute executes an update, and returns its result.
	Execute func(*Tx, app.Record) ([]byte, error)
	// Query answers a read, and cannot write. ok says whether the payload is a query, also with an error, and must depend
	// on the payload alone. Every client of the cluster may call it, so check client, which is the caller's public key. A
	// query may also arrive as an update, so each update is offered to Query first, and an error rejects it. A panic
	// fails a read with api.ErrQueryFailed, and gives an update the result Rejected. After false and an error, a reader
	// gets api.ErrNoQuery, and the error is logged. It may be nil.
	//
	// Under rules = 9, Query runs concurrently with itself, Execute and Advance. Protect any memory that they share,
	// such as a reused buffer, or set SerialQueries.
	Query func(tx *Tx, client [32]byte, payload []byte) (result []byte, ok bool, err error)
	// SerialQueries runs queries one at a time between updates, as under earlier rules. A slow query then delays all
	// updates, and under writes a client may submit it as an update.
	SerialQueries bool
	// Advance runs first in each ordinal, with the agreed timestamp in Unix nanoseconds, for example to delete expired
	// rows. In an idle cluster it runs every 4 seconds; see [DB.TickInterval]. It may be nil.
	Advance func(tx *Tx, now int64) error
	// Rejected is the result of an update or a query that fails. The default is "rejected". See also [Reject].
	Rejected []byte
	// MaxSteps is the budget of an update or a query; see Limits in the package comment. The default is one million for
	// an update, and 50 million for a serial query. A query that runs beside updates has at least 250 million.
	// Advance has four times the budget of an update. That budget is stored, and a new value takes effect with the next
	// application version.
	MaxSteps int64
	// EarlierSteps has the previous value, by the last application version that had it, for each change of MaxSteps. A
	// replica or follower needs it to replay the start of such a version. 0 stands for the default.
	EarlierSteps map[int]int64
	// SQLite maps an application version to the version of SQLite, such as "3.54.1", that executes its records and those
	// of later versions. Before the first entry, that is 3.54.1. A program with another SQLite stops at such a record.
	// Add an entry only to change SQLite, as docs/operate/upgrade.md describes, and never edit one that is in effect.
	SQLite map[int]string
	// Log receives the errors of the functions and of migrations. The default is [slog.Default]. An error's own text can
	// quote data, so only level debug has it. Other levels have the SQL error or the panic's stack, without values.
	Log *slog.Logger

	logLimits *logLimits
}

// DB is a replicated SQLite database. Pass app.Durable(db) to Prime, which calls its methods, and close it after the
// replica.
type DB struct {
	rules      Rules
	path       string
	migrations *migrations
	scanner    *sql.DB
	logLimit   rate.Sometimes // of errors
	costLimit  rate.Sometimes // of expensive calls
	activity   atomic.Int32
	fault      atomic.Pointer[error] // the first local error; every later call returns it
	report     report
	views      viewPool

	mu       sync.Mutex
	conn     *conn // nil after Close
	lock     vfs.File
	trust    trust
	version  int
	position []byte // of the last commit
	wal      walState
	copy     task   // of the WAL, by a snapshot or by copier; nil once the rest has been copied
	copier   task   // the last goroutine that copies the WAL
	maxWAL   int32  // pages
	trial    *trial // the last one; may be nil

	restoreBytes   int64        // of a snapshot in one transaction
	omitLog        bool         // see RestoreForReading
	queryFault     error        // for the next call of Position; see QueryFrom
	writableSchema loadedSchema // the last one that is known to have its CHECK constraints
}

// The activities of a DB. Running SQL ends in the last two.
const (
	idle = iota
	applying
	interrupted
	closed
)

// The file's header identifies it, and has the version of this package's own table.
const (
	applicationID = 0x5072696d // "Prim"
	stateTable    = "prime_state"
)

// Open opens or creates the file, whose directory must exist. Beside it are path-wal, path-shm and path-lock.
//
// Open first runs all migrations on an empty database in memory. It returns a [config.Problem] if one of them fails or
// is refused, or if the file is in use by another DB, or belongs to another program or to migrations that r does
// not have, or if the program was built with an untested version of modernc.org/sqlite.
func Open(path string, r Rules) (*DB, error) {
	db := &DB{rules: r, maxWAL: maxWALPages, restoreBytes: restoreBytes,
		logLimit: rate.Sometimes{First: 10, Interval: 10 * time.Second}}
	db.rules.Migrations = slices.Clone(r.Migrations)
	db.rules.SQLite = maps.Clone(r.SQLite)
	db.rules.EarlierSteps, db.costLimit = maps.Clone(r.EarlierSteps), rate.Sometimes{First: 10, Interval: time.Second}
	db.rules.Log = cmp.Or(r.Log, slog.Default())
	db.rules.logLimits = cmp.Or(r.logLimits, defaultLogLimits())
	db.migrations = parseMigrations(r.Migrations)
	if r.Rejected == nil {
		db.rules.Rejected = []byte("rejected")
	}
	negative := slices.Min(append(slices.Collect(maps.Values(r.EarlierSteps)), r.MaxSteps)) < 0
	if len(r.Migrations) == 0 || r.Execute == nil || negative {
		return nil, &config.Problem{File: path, What: "sqlite.Rules is incomplete",
			Remedy: "set Execute and at least one migration, and no negative number of steps"}
	}
	if problem := r.checkBuild(); problem != nil {
		problem.File = path
		return nil, problem
	}
	if err := db.migrations.rehearse(); err != nil {
		return nil, &invalidRules{&config.Problem{File: path, What: "cannot use " + err.Error()}, err}
	}
	err := db.open(path)
	if err == nil {
		err = cmp.Or(db.publishStored(), db.checkIncomplete(), db.logRefusals())
	}
	if err != nil {
		return nil, fmt.Errorf("cannot open the SQLite database: %w", errors.Join(err, db.closeFiles()))
	}
	db.scanner = sql.OpenDB(scanDriver{})
	return db, nil
}

// invalidRules is a config.Problem, so that a service exits with status 2, which also wraps its cause.
type invalidRules struct {
	*config.Problem
	cause error
}

func (e *invalidRules) Unwrap() []error { return []error{e.Problem, e.cause} }

func (db *DB) open(path string) (err error) {
	db.path, err = filepath.Abs(path) // also, SQLite gives some relative names a special meaning
	if err != nil {
		return err
	}
	db.lock, err = lock(db.path)
	if err != nil {
		return err
	}
	// SQLite would let all users read it. Closing an existing file would release this process's locks.
	f, err := vfs.OpenWith(db.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = f.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	db.conn, err = connect(db.path, func() bool { return db.activity.Load() >= interrupted })
	if err != nil {
		return db.fail(err)
	}
	db.conn.log.limits = db.rules.logLimits
	header, err := db.conn.rows(`SELECT application_id, user_version, (SELECT count(*) FROM sqlite_schema)
		FROM pragma_application_id, pragma_user_version`)
	if err != nil {
		return db.fail(err)
	}
	problem := &config.Problem{File: path}
	switch h := header[0]; {
	case h[2] == int64(0):
		return db.create(nil, false)
	case h[0] != int64(applicationID):
		problem.What, problem.Remedy = "it has content that Prime has not written",
			"start with a new file, and import the content with updates"
	case h[1] != int64(format1) && h[1] != int64(format2):
		problem.What, problem.Remedy = fmt.Sprint("it has the unknown format ", h[1]), "run the newer program"
	default:
		s, err := db.conn.state()
		if err != nil {
			return db.fail(err)
		}
		problem.What, problem.Remedy = db.mismatch(s)
		if problem.What == "" {
			return db.examine()
		}
	}
	return problem
}

// create initializes and seals an empty file.
func (db *DB) create(position []byte, readOnly bool) error {
	if err := db.conn.create(position); err != nil {
		return err
	}
	return db.adopt(readOnly)
}

// create initializes an empty database.
func (c *conn) create(position []byte) error {
	err := c.script("PRAGMA page_size = 4096", "PRAGMA journal_mode = WAL", "BEGIN IMMEDIATE",
		fmt.Sprint("PRAGMA application_id = ", applicationID), fmt.Sprint("PRAGMA user_version = ", format1),
		// sqlite_sequence cannot be dropped, so every database has it from the start.
		"CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT)", "DROP TABLE t",
		`CREATE TABLE prime_state (position BLOB NOT NULL, applied INTEGER NOT NULL, attempted INTEGER NOT NULL,
			digest TEXT NOT NULL) STRICT`)
	if err == nil {
		err = c.exec("INSERT INTO prime_state VALUES (?, 0, 0, '')", position)
	}
	if err != nil {
		return err
	}
	return c.exec("COMMIT")
}

// fail records a local error, and returns the first one.
func (db *DB) fail(err error) error {
	remedy := "correct that and restart"
	if e, ok := errors.AsType[*sqlError](err); ok {
		switch e.code {
		case lib.SQLITE_INTERRUPT: // the DB may serve another replica
			return fmt.Errorf("the %s has been interrupted", db)
		case lib.SQLITE_CORRUPT, lib.SQLITE_NOTADB:
			remedy = "move it aside with its -wal and -shm files and restart, so that it is rebuilt from the cluster"
		case lib.SQLITE_FULL: // with the path, the replica can name the file system
			err = &sqlError{e.code, err.Error(), &fs.PathError{Op: "write", Path: db.path, Err: e.cause}}
		}
	}
	return db.stop(fmt.Errorf("SQLite failed on %s: %w; %s", db.path, err, remedy))
}

// stop is fail for an error that has its own remedy.
func (db *DB) stop(err error) error {
	db.fault.CompareAndSwap(nil, &err)
	return db.failed()
}

func (db *DB) failed() error {
	if err := db.fault.Load(); err != nil {
		return *err
	}
	return nil
}

// use runs f on the connection. An error of f is a local fault.
func (db *DB) use(f func(*conn) error) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if err := db.failed(); err != nil {
		return err
	}
	defer db.rollback() // also after a panic
	if err := f(db.conn); err != nil {
		return db.fail(err)
	}
	return db.failed()
}

func (db *DB) rollback() {
	if db.conn.inTransaction() {
		if err := db.conn.exec("ROLLBACK"); err != nil {
			_ = db.fail(err) // the next call returns it
		}
	}
}

// Position implements [app.Database]. It need not read the file, whose commits are lost only with the process.
func (db *DB) Position() (position []byte, err error) {
	var queryFault error
	err = db.use(func(*conn) error {
		position = slices.Clone(db.position)
		queryFault, db.queryFault = db.queryFault, nil
		return nil
	})
	return position, cmp.Or(err, queryFault)
}

// Empty reports whether the database has no schema.
func (db *DB) Empty() (empty bool, err error) {
	err = db.use(func(c *conn) error {
		objects, err := c.objects()
		empty = len(objects) == 0
		return err
	})
	return empty, err
}

// Clear implements [app.Database].
func (db *DB) Clear() error { return db.use(func(*conn) error { return db.clear() }) }

// clear keeps only the position. A crash leaves the content, or an empty database without a position.
func (db *DB) clear() error {
	db.stopTrial()
	db.views.close()
	db.copier.wait()
	db.stopFlusher()
	c := db.conn
	db.trust = unchecked
	s, err := db.beginReading(c)
	if err != nil {
		return err
	}
	_, h := c.tree()
	readOnly := h.readOnly()
	db.rollback()
	c.dropCache(executing)
	c.catalog, c.legacy, c.log.logHead = nil, false, logHead{}
	err = cmp.Or(c.set(lib.SQLITE_DBCONFIG_RESET_DATABASE, true), c.exec("VACUUM"),
		c.set(lib.SQLITE_DBCONFIG_RESET_DATABASE, false))
	if err == nil {
		err = db.create(s.position, readOnly)
	}
	if err == nil { // only this truncates the file, whose space a Restore may need
		err = c.checkpoint()
	}
	if err != nil {
		return err
	}
	return cmp.Or(db.unmarkIncomplete(), db.publishStored())
}

// NewestVersion returns the index of the last migration. See [app.Versioned].
func (db *DB) NewestVersion() int { return len(db.rules.Migrations) - 1 }

// Version implements the method of [app.Versioned]. The next record runs the migration.
func (db *DB) Version(version int, _ uint64) error {
	if version < 0 || version > db.NewestVersion() {
		return fmt.Errorf("cannot use application version %d: it has no migration; run the newer program", version)
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	db.version = version
	if newest := db.NewestVersion(); version < newest {
		db.rules.Log.Info(fmt.Sprint("sqlite: the program has migrations that wait for a higher application version; "+
			"once all replicas have it, run prime change application_version=", newest), "version", version)
	}
	return nil
}

// Interrupt makes a running Apply fail, unless that is about to end. See [app.Interrupter].
func (db *DB) Interrupt() { db.activity.CompareAndSwap(applying, interrupted) }

// String names the file.
func (db *DB) String() string { return "SQLite database " + db.path }

// Close interrupts running calls, and closes the file. It may be called more than once.
func (db *DB) Close() error {
	db.fault.CompareAndSwap(nil, new(fmt.Errorf("cannot use the %s: %w", db, fs.ErrClosed)))
	db.activity.Store(closed)
	db.mu.Lock()
	defer db.mu.Unlock()
	db.stopTrial()
	db.views.close()
	db.copier.wait()
	db.stopFlusher()
	return errors.Join(db.closeFiles(), db.scanner.Close())
}

func (db *DB) closeFiles() (err error) {
	if db.conn != nil {
		db.conn.close()
	}
	if db.lock != nil {
		err = vfs.CloseLocked(db.lock)
	}
	db.conn, db.lock = nil, nil
	return err
}
