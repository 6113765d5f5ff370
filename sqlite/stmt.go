package sqlite

import (
	"cmp"
	"database/sql/driver"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"modernc.org/libc"
	lib "modernc.org/sqlite/lib"
)

// The cache of a role has at most maxCached statements, whose SQL has at most maxCachedBytes each.
const maxCached, maxCachedBytes = 256, 8 << 10

// stmt is a compiled statement.
type stmt struct {
	c       *conn
	handle  uintptr
	role    role
	sql     string
	rest    string // the SQL after this statement; empty if that has no other
	columns []string
	params  int
	writes  bool
	cached  bool
	program *program // nil unless the statement is priced by rules 9
	undone  bool     // its last step has failed, and SQLite has undone its changes
}

// randomSuffix matches what SQLite appends to the sixth column of a subquery that has the same name as five others.
var randomSuffix = regexp.MustCompile(`:\d\d+$`)

// prepare compiles the first statement of sql, which the caller must release. It returns nil if there is none.
func (c *conn) prepare(r role, sql string) (*stmt, error) {
	if s := c.cache[r][sql]; s != nil {
		if lib.Xsqlite3_expired(c.tls, s.handle) == 0 {
			return s, nil
		}
		c.dropCache(r) // SQLite would compile it again while its steps are counted
	}
	if r != internal {
		if err := checkText(sql); err != nil {
			return nil, err
		}
	}
	if r == migrating {
		c.sawTimeFunction = false
	}
	s, err := c.compile(r, sql)
	if s != nil {
		err = s.adapt()
	}
	if err != nil && s != nil {
		s.release()
		return nil, err
	}
	if s == nil || len(sql) > maxCachedBytes || c.cache[r] == nil {
		return s, err
	}
	if len(c.cache[r]) == maxCached {
		c.dropCache(r)
	}
	sql = strings.Clone(sql) // it may be part of a larger string
	s.sql, s.rest, s.cached, c.cache[r][sql] = sql[:len(s.sql)], sql[len(sql)-len(s.rest):], true, s
	return s, nil
}

// adapt applies rules 9 to a new statement.
func (s *stmt) adapt() error {
	switch {
	case s.c.legacy:
		return nil
	case s.role == executing:
		return cmp.Or(checkVerb(s.sql), s.price(s.c.recursive))
	case s.role == migrating:
		return cmp.Or(s.c.checkTimeZone(s.sql), s.wrapFunctions(func(name string) bool { return timeFunctions[name] }))
	}
	return nil
}

func (c *conn) compile(r role, sql string) (*stmt, error) {
	text, out := cCopy(c.tls, sql), c.tls.Alloc(16)
	defer c.tls.Free(16)
	if text == 0 {
		return nil, errNoMemory
	}
	defer libc.Xfree(c.tls, text)
	c.recursive = false
	c.preferBuiltins(r != executing || c.legacy)
	c.begin(r)
	err := c.end(lib.Xsqlite3_prepare_v3(c.tls, c.db, text, -1, 0, out, out+8))
	s := &stmt{c: c, handle: libc.AtomicLoadNUintptr(out, 0), role: r}
	if err != nil || s.handle == 0 {
		lib.Xsqlite3_finalize(c.tls, s.handle)
		return nil, err
	}
	s.sql = sql[:libc.AtomicLoadNUintptr(out+8, 0)-text]
	if rest := sql[len(s.sql):]; hasStatement(rest) {
		s.rest = rest
	}
	s.params = int(lib.Xsqlite3_bind_parameter_count(c.tls, s.handle))
	s.writes = lib.Xsqlite3_stmt_readonly(c.tls, s.handle) == 0
	for i := range lib.Xsqlite3_column_count(c.tls, s.handle) {
		name := lib.Xsqlite3_column_name(c.tls, s.handle, i)
		if name == 0 {
			s.release()
			return nil, errNoMemory
		}
		s.columns = append(s.columns, randomSuffix.ReplaceAllString(libc.GoString(name), ""))
	}
	return s, nil
}

// dropCache finalizes the cached statements of a role, none of which may be in use.
func (c *conn) dropCache(r role) {
	for _, s := range c.cache[r] {
		lib.Xsqlite3_finalize(c.tls, s.handle)
	}
	clear(c.cache[r])
}

// begin precedes a call of SQLite that may call back.
func (c *conn) begin(r role) {
	c.role, c.refusal = r, nil
	libc.AssignPtrInt32(libc.X__errno_location(c.tls), 0)
}

// end returns the error of that call.
func (c *conn) end(rc int32) error {
	if rc == lib.SQLITE_FULL && c.errno() == 0 {
		// The disk is not full. INSERT OR IGNORE can exhaust an AUTOINCREMENT counter.
		return errLastRowID
	}
	err := c.check(rc)
	if c.refusal != nil && (!local(err) || rc == lib.SQLITE_AUTH || rc == lib.SQLITE_INTERRUPT) {
		return c.refusal
	}
	return err
}

// bind sets the parameters to values that are nil, or of type int, int64, float64, string or []byte.
func (s *stmt) bind(args ...any) error {
	tls := s.c.tls
	s.c.begin(s.role)
	for i, arg := range args {
		var rc int32
		switch at := int32(i + 1); v := arg.(type) {
		case nil:
			rc = lib.Xsqlite3_bind_null(tls, s.handle, at)
		case int:
			rc = lib.Xsqlite3_bind_int64(tls, s.handle, at, int64(v))
		case int64:
			rc = lib.Xsqlite3_bind_int64(tls, s.handle, at, v)
		case float64:
			rc = lib.Xsqlite3_bind_double(tls, s.handle, at, v)
		case string:
			rc = bindBytes(s, at, v, lib.Xsqlite3_bind_text)
		case []byte:
			rc = bindBytes(s, at, v, lib.Xsqlite3_bind_blob)
		default:
			return fmt.Errorf("cannot bind a value of type %T", v)
		}
		if rc != lib.SQLITE_OK {
			return &sqlError{code: rc, text: libc.GoString(lib.Xsqlite3_errstr(tls, rc))}
		}
	}
	return nil
}

type binder = func(tls *libc.TLS, stmt uintptr, at int32, data uintptr, n int32, free uintptr) int32

func bindBytes[T string | []byte](s *stmt, at int32, v T, bind binder) int32 {
	if len(v) > maxValueBytes && s.role != internal {
		return lib.SQLITE_TOOBIG
	}
	p := cCopy(s.c.tls, v)
	if p == 0 {
		return lib.SQLITE_NOMEM
	}
	return bind(s.c.tls, s.handle, at, p, int32(len(v)), cFunc(libc.Xfree))
}

// step runs the statement until its next row, and reports whether there is one.
func (s *stmt) step() (bool, error) {
	s.c.begin(s.role)
	rc := lib.Xsqlite3_step(s.c.tls, s.handle)
	s.undone = rc != lib.SQLITE_ROW && rc != lib.SQLITE_DONE && s.undoesChanges()
	err := s.c.end(rc)
	return rc == lib.SQLITE_ROW && err == nil, err
}

// reset ends a run, and returns the number of its steps. Only the rollback of an unfinished write can fail.
func (s *stmt) reset() (steps int64, err error) {
	before := lib.Xsqlite3_errcode(s.c.tls, s.c.db)
	if rc := lib.Xsqlite3_reset(s.c.tls, s.handle); rc != before { // otherwise step has returned it
		err = s.c.check(rc)
	}
	return int64(uint32(lib.Xsqlite3_stmt_status(s.c.tls, s.handle, lib.SQLITE_STMTSTATUS_VM_STEP, 1))), err
}

// release ends the use of a statement that has been reset, or has not run.
func (s *stmt) release() {
	if s.cached {
		lib.Xsqlite3_clear_bindings(s.c.tls, s.handle)
	} else {
		lib.Xsqlite3_finalize(s.c.tls, s.handle)
	}
}

// value is a value as SQLite stores it.
type value struct {
	kind    int32 // SQLITE_INTEGER, SQLITE_FLOAT, SQLITE_TEXT, SQLITE_BLOB or SQLITE_NULL
	integer int64
	float   float64
	bytes   []byte // valid until the next step
}

func (s *stmt) column(i int) (value, error) {
	tls, at := s.c.tls, int32(i)
	v := value{kind: lib.Xsqlite3_column_type(tls, s.handle, at)}
	switch v.kind {
	case lib.SQLITE_INTEGER:
		v.integer = lib.Xsqlite3_column_int64(tls, s.handle, at)
	case lib.SQLITE_FLOAT:
		v.float = lib.Xsqlite3_column_double(tls, s.handle, at)
	case lib.SQLITE_TEXT, lib.SQLITE_BLOB:
		p := lib.Xsqlite3_column_blob(tls, s.handle, at)
		if p != 0 {
			v.bytes = libc.GoBytes(p, int(lib.Xsqlite3_column_bytes(tls, s.handle, at)))
		} else if lib.Xsqlite3_errcode(tls, s.c.db) == lib.SQLITE_NOMEM {
			return v, errNoMemory
		}
	}
	return v, nil
}

// row returns a copy of the current row, and the number of bytes in its texts and blobs.
func (s *stmt) row() (row []driver.Value, size int, err error) { return s.values(len(s.columns)) }

func (s *stmt) values(columns int) (row []driver.Value, size int, err error) {
	row = make([]driver.Value, columns)
	for i := range row {
		v, err := s.column(i)
		if err != nil {
			return nil, 0, err
		}
		size += len(v.bytes)
		switch v.kind {
		case lib.SQLITE_INTEGER:
			row[i] = v.integer
		case lib.SQLITE_FLOAT:
			row[i] = v.float
		case lib.SQLITE_TEXT:
			row[i] = string(v.bytes)
		case lib.SQLITE_BLOB:
			row[i] = append([]byte{}, v.bytes...)
		}
	}
	return row, size, nil
}

// errEnough ends a run early, without an error.
var errEnough = errors.New("no more rows are needed")

// run binds the arguments, calls visit for each row unless it is nil, and resets the statement.
func (s *stmt) run(args []any, visit func(*stmt) error) (steps int64, err error) {
	err = s.bind(args...)
	for more := true; more && err == nil; {
		more, err = s.step()
		if more && visit != nil {
			err = visit(s)
		}
	}
	if err == errEnough {
		err = nil
	}
	steps, failure := s.reset()
	if local(failure) {
		return steps, failure
	}
	return steps, err
}

// each runs one statement of this package. visit must not run another.
func (c *conn) each(sql string, args []any, visit func(*stmt) error) error {
	s, err := c.prepare(internal, sql)
	if err != nil {
		return err
	}
	defer s.release()
	_, err = s.run(args, visit)
	return err
}

func (c *conn) exec(sql string, args ...any) error { return c.each(sql, args, nil) }

// rows returns the rows of a statement of this package.
func (c *conn) rows(sql string, args ...any) (rows [][]driver.Value, err error) {
	err = c.each(sql, args, func(s *stmt) error {
		row, _, err := s.row()
		rows = append(rows, row)
		return err
	})
	return rows, err
}

// texts is rows for a statement with one column of type TEXT.
func (c *conn) texts(sql string, args ...any) (texts []string, err error) {
	err = c.each(sql, args, func(s *stmt) error {
		v, err := s.column(0)
		texts = append(texts, string(v.bytes))
		return err
	})
	return texts, err
}

// script runs statements of this package until one fails.
func (c *conn) script(statements ...string) (err error) {
	for _, sql := range statements {
		if err == nil {
			err = c.exec(sql)
		}
	}
	return err
}
