package sqlite

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"unsafe"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/internal/sys/errkind"
)

// This file and stmt.go call SQLite's C interface, which modernc.org/sqlite/lib translates to Go. The module's
// database/sql driver has no progress handler, and converts values by the local time zone.

// ErrConstraint is wrapped by the error of a statement that violates a constraint, or that a trigger aborts.
var ErrConstraint = errors.New("constraint violation")

// sqlError is an error that SQLite has reported.
type sqlError struct {
	code  int32 // primary result code
	text  string
	cause error // may be nil
}

func (e *sqlError) Error() string { return e.text }
func (e *sqlError) Unwrap() error { return e.cause }

// local reports whether an error of a statement may not occur on other replicas.
func local(err error) bool {
	e, ok := errors.AsType[*sqlError](err)
	if !ok {
		return false
	}
	switch e.code {
	case lib.SQLITE_ERROR, lib.SQLITE_CONSTRAINT, lib.SQLITE_MISMATCH, lib.SQLITE_TOOBIG, lib.SQLITE_RANGE:
		return false
	}
	return true
}

var errNoMemory = &sqlError{code: lib.SQLITE_NOMEM, text: "out of memory"}

// conn is a connection. One goroutine uses it at a time.
type conn struct {
	tls         *libc.TLS
	db          uintptr
	files       *fileSystem
	interrupted func() bool // may be nil
	// cache has the statements by role, because SQLite asks the authorizer only while it compiles one.
	cache [roles]map[string]*stmt

	role     role  // of the statement that SQLite is compiling or running
	refusal  error // of that statement, by a callback from SQLite
	walPages int32 // after the last commit

	legacy    bool            // the database follows the rules before 9
	catalog   *catalog        // nil unless it follows rules 9
	running   *stmt           // the statement of a function of Rules that is running, if any
	meter     *meter          // of that statement
	recursive bool            // the statement that SQLite is compiling has a recursive query
	changed   map[string]bool // the tables that the running migration has written, created, altered or dropped
	row       []cValue        // a buffer of chargeRow
	key       []byte          // likewise
	log       rowLog

	sawTimeFunction bool // the authorizer has seen a date function since the last statement of a script began
}

// conns maps a handle to its *conn, for the callbacks from SQLite.
var conns sync.Map

func connOf(db uintptr) *conn {
	c, _ := conns.Load(db)
	return c.(*conn)
}

// cFunc returns a top-level function as a function pointer of the translated C code.
func cFunc[F any](f F) uintptr { return *(*uintptr)(unsafe.Pointer(&f)) }

var initialize = sync.OnceFunc(lib.PatchIssue199) // the page size on linux/arm64, which the driver would set

// connect opens an existing file, or ":memory:". It fixes each setting that affects results.
func connect(path string, interrupted func() bool) (*conn, error) {
	return connectWith(path, interrupted, nil)
}

// connectWith is connect with another way to open the database's file.
func connectWith(path string, interrupted func() bool, openDatabase opener) (*conn, error) {
	initialize()
	c := &conn{tls: libc.NewTLS(), interrupted: interrupted, changed: map[string]bool{}}
	c.cache[internal], c.cache[executing] = map[string]*stmt{}, map[string]*stmt{}
	c.log.c = c
	var err error
	c.files, err = newFileSystem(c.tls, openDatabase)
	if err != nil {
		c.tls.Close()
		return nil, err
	}
	name := cCopy(c.tls, path)
	if name == 0 {
		c.close()
		return nil, errNoMemory
	}
	out := c.tls.Alloc(8)
	rc := lib.Xsqlite3_open_v2(c.tls, name, out, lib.SQLITE_OPEN_READWRITE|lib.SQLITE_OPEN_NOMUTEX, c.files.name)
	c.db = libc.AtomicLoadNUintptr(out, 0)
	c.tls.Free(8)
	libc.Xfree(c.tls, name)
	err = c.check(rc)
	if err == nil {
		conns.Store(c.db, c)
		err = c.configure()
	}
	if err == nil && c.files.temp == 0 { // there is no directory for temporary files
		err = c.exec("PRAGMA temp_store = MEMORY")
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

func (c *conn) configure() error {
	lib.Xsqlite3_set_authorizer(c.tls, c.db, cFunc(onAuthorize), c.db)
	lib.Xsqlite3_preupdate_hook(c.tls, c.db, cFunc(onChange), 0)
	lib.Xsqlite3_progress_handler(c.tls, c.db, legacyInterval, cFunc(onProgress), c.db)
	lib.Xsqlite3_limit(c.tls, c.db, lib.SQLITE_LIMIT_LENGTH, maxValueBytes)
	lib.Xsqlite3_wal_hook(c.tls, c.db, cFunc(onCommit), 0) // replaces automatic checkpoints
	lib.Xsqlite3_busy_timeout(c.tls, c.db, 5000)           // for a shell in which an operator reads the file
	return cmp.Or(
		c.defineCount(),
		c.set(lib.SQLITE_DBCONFIG_ENABLE_QPSG, true), // a plan does not depend on the arguments of any call
		c.set(lib.SQLITE_DBCONFIG_DQS_DDL, false),
		c.set(lib.SQLITE_DBCONFIG_DQS_DML, false),
		c.set(lib.SQLITE_DBCONFIG_ENABLE_FKEY, true),
		c.exec("PRAGMA cache_size = -16384"), // KiB; also the memory of a sort
		c.exec("PRAGMA cache_spill = 10240"), // pages; more than an update changes, so a rejected one writes none
		c.exec("PRAGMA synchronous = NORMAL"),
		c.exec("PRAGMA checkpoint_fullfsync = ON"),
	)
}

// set changes a boolean option. Unlike a PRAGMA, it also works in a transaction.
func (c *conn) set(option int32, on bool) error {
	args := c.tls.Alloc(16)
	defer c.tls.Free(16)
	return c.check(lib.Xsqlite3_db_config(c.tls, c.db, option, libc.VaList(args, libc.Bool32(on), uintptr(0))))
}

// close rolls back an open transaction.
func (c *conn) close() {
	c.dropCache(internal)
	c.dropCache(executing)
	conns.Delete(c.db) // before another connection can get the handle
	if lib.Xsqlite3_close(c.tls, c.db) == lib.SQLITE_OK {
		c.files.close(c.tls)
	} else { // a statement is still open, and may use the VFS
		lib.Xsqlite3_close_v2(c.tls, c.db)
	}
	c.tls.Close()
}

func (c *conn) inTransaction() bool { return lib.Xsqlite3_get_autocommit(c.tls, c.db) == 0 }

// violatesDeferredKey reports whether COMMIT would fail because of a deferred foreign key. sqlite3_db_status misses a
// negative count of violations, which keys of different types can cause.
func (c *conn) violatesDeferredKey() bool {
	return libc.AtomicLoadNInt64(c.db+unsafe.Offsetof(lib.Tsqlite3{}.FnDeferredCons), 0) != 0
}

// errno returns the error of the last system call that has failed.
func (c *conn) errno() syscall.Errno {
	return syscall.Errno(libc.AtomicLoadNInt32(libc.X__errno_location(c.tls), 0))
}

// check converts the result code of the last call.
func (c *conn) check(rc int32) error {
	if rc == lib.SQLITE_OK || rc == lib.SQLITE_ROW || rc == lib.SQLITE_DONE {
		return nil
	}
	e := &sqlError{code: rc, text: libc.GoString(lib.Xsqlite3_errmsg(c.tls, c.db))}
	switch rc {
	case lib.SQLITE_CONSTRAINT:
		e.cause = ErrConstraint
	case lib.SQLITE_BUSY:
		e.cause = errkind.ErrLocked
	case lib.SQLITE_FULL:
		e.cause = syscall.ENOSPC // the replica then waits for space
	case lib.SQLITE_IOERR, lib.SQLITE_CANTOPEN:
		if errno := syscall.Errno(lib.Xsqlite3_system_errno(c.tls, c.db)); errno != 0 {
			e.cause, e.text = errno, fmt.Sprintf("%s: %v", e.text, errno)
		}
	}
	return e
}

// cCopy returns a copy with a final NUL, which libc.Xfree releases, or 0 if there is no memory.
func cCopy[T string | []byte](tls *libc.TLS, data T) uintptr {
	p := libc.Xmalloc(tls, libc.Tsize_t(len(data)+1))
	if p != 0 {
		to := libc.GoBytes(p, len(data)+1)
		to[copy(to, data)] = 0
	}
	return p
}
