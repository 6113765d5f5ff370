package sqlite

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	lib "modernc.org/sqlite/lib"
)

// Tx runs the SQL of one call of a function of [Rules], and is valid only during that call.
//
// Arguments are positional (? or ?1). They may be nil, booleans, numbers, strings, byte slices, a client's key as a
// [32]byte, or a [driver.Valuer]. A nil slice is an empty BLOB, and not NULL. Several statements in one string take
// the arguments in turn. Values are read as they are stored: int64, float64, string, []byte or nil.
//
// A statement that violates a constraint returns an error that wraps [ErrConstraint], and the call may continue.
type Tx struct {
	// Version is the cluster's application version.
	Version int
	// Schema is the index of the last migration that has been applied. It is below Version only if a migration failed.
	Schema int

	mu        sync.Mutex
	db        *DB
	conn      *conn
	access    access
	read      int   // bytes of rows so far
	failure   error // fails all further statements, and the call
	open      []func()
	lastSQL   string // for the log
	scanPanic error  // of a Scanner, which is raised again when the function returns
	meter
	costliest costliest
}

// access is what a Tx may still do.
type access uint8

const (
	ended    access = iota
	readOnly        // in Rules.Query
	writable
	written // there is a savepoint
)

var errEnded = errors.New("cannot run SQL: the function that received this Tx has returned; do not keep a Tx")

// Exec runs SQL, and returns the number of rows that it inserted, updated or deleted, without those of triggers and
// foreign keys. To get the ID of a new row, pass INSERT ... RETURNING to QueryRow.
func (tx *Tx) Exec(query string, args ...any) (changed int64, err error) {
	return tx.run(query, args, nil)
}

// Query runs SQL, and returns the rows of its last statement. It reads all rows before it returns, so the caller may
// run other statements while it iterates, and need not close them.
func (tx *Tx) Query(query string, args ...any) (*sql.Rows, error) {
	r := &rowSet{tx: tx}
	if _, err := tx.run(query, args, r); err != nil {
		return nil, err
	}
	rows, err := tx.db.scanner.Query("", r)
	if err == nil {
		tx.atEnd(func() { _ = rows.Close() }) // a rowSet does not fail
	}
	return rows, err
}

// QueryRow is Query for the first row. Scan returns the statement's error, or [sql.ErrNoRows].
func (tx *Tx) QueryRow(query string, args ...any) *sql.Row {
	r := &rowSet{tx: tx, single: true}
	_, r.err = tx.run(query, args, r)
	row := tx.db.scanner.QueryRow("", r)
	tx.atEnd(func() { _ = row.Scan() }) // closes it
	return row
}

func (tx *Tx) atEnd(f func()) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.open = append(tx.open, f)
}

// end invalidates the Tx, and reports whether it has a savepoint.
func (tx *Tx) end() bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	for _, f := range tx.open {
		f()
	}
	was := tx.access
	tx.access, tx.open = ended, nil
	return was == written
}

func (tx *Tx) run(query string, args []any, into *rowSet) (changed int64, err error) {
	values, err := convert(args)
	if err != nil {
		return 0, err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.access == ended {
		return 0, errEnded
	}
	for query != "" && tx.failure == nil {
		var s *stmt
		tx.lastSQL = query
		s, err = tx.conn.prepare(executing, query)
		if s == nil {
			break
		}
		var n int64
		n, err = tx.runOne(s, values, into)
		s.release()
		if err != nil {
			break
		}
		changed, query, values = changed+n, s.rest, values[s.params:]
	}
	switch {
	case tx.failure != nil:
		return 0, tx.failure
	case local(err), err == errSteps, err == errLastRowID, err == errReadBytes, !tx.conn.inTransaction():
		tx.failure = err
	}
	if err != nil {
		return 0, err
	}
	return changed, nil
}

func (tx *Tx) runOne(s *stmt, args []any, into *rowSet) (changed int64, err error) {
	c := tx.conn
	switch {
	case s.params > len(args) || s.rest == "" && s.params < len(args):
		err = fmt.Errorf("cannot run SQL: it has %d parameters, but %d arguments", s.params, len(args))
		return 0, &describedError{err, err.Error()}
	case s.writes && tx.access == readOnly:
		return 0, refuse("a write in Rules.Query", "would change only the replicas that are asked",
			"return false from Query, and write in Execute")
	case s.writes && tx.access == writable:
		if err := c.savepoint(); err != nil {
			return 0, err
		}
		tx.access = written
		if tx.inMemory {
			c.keepJournalInMemory()
		}
	}
	var visit func(*stmt) error
	if into != nil {
		into.columns, into.rows = s.columns, nil
		tx.read += rowsOverhead
		visit = func(s *stmt) error { return tx.collect(s, into) }
	}
	before := tx.steps
	err = s.runMetered(&tx.meter, args[:s.params], visit)
	tx.costliest.note(s, before-tx.steps, tx.weight)
	switch {
	case err != nil && (local(err) || err == errLastRowID):
		return 0, err
	case tx.steps < 0:
		return 0, errSteps
	case tx.read > maxReadBytes:
		return 0, errReadBytes
	case err == nil && s.writes: // otherwise the count is that of an earlier statement
		changed = lib.Xsqlite3_changes64(c.tls, c.db)
	}
	return changed, err
}

// What the limit on rows counts for each result and each value, besides the bytes of texts and blobs.
const rowsOverhead, valueOverhead = 512, 32

func (tx *Tx) collect(s *stmt, into *rowSet) error {
	if into.single && len(into.rows) == 1 { // a write must run to its end, where foreign keys are checked
		return nil
	}
	row, size, err := s.row()
	if err != nil {
		return err
	}
	into.rows = append(into.rows, row)
	tx.read += size + valueOverhead*len(row)
	if s.program != nil {
		tx.spend(resultRowSteps + int64(len(row)))
	}
	switch {
	case tx.read > maxReadBytes:
		return errReadBytes
	case into.single && !s.writes:
		return errEnough
	}
	return nil
}

func convert(args []any) ([]any, error) {
	values := make([]any, len(args))
	for i, arg := range args {
		if key, ok := arg.([32]byte); ok {
			arg = key[:]
		}
		v, err := driver.DefaultParameterConverter.ConvertValue(arg)
		if err != nil {
			return nil, &describedError{fmt.Errorf("cannot run SQL: argument %d: %w", i+1, err),
				fmt.Sprintf("cannot run SQL: cannot convert argument %d of type %T", i+1, arg)}
		}
		switch typed := v.(type) {
		case time.Time:
			return nil, refuse("an argument of type time.Time", "has the replica's time zone",
				"pass Record.Time, or another integer")
		case bool:
			v = 0
			if typed {
				v = 1
			}
		}
		values[i] = v
	}
	return values, nil
}

// rowSet is the result of a statement, in memory.
type rowSet struct {
	tx      *Tx
	current []driver.Value
	single  bool
	columns []string
	rows    [][]driver.Value
	err     error
}

func (r *rowSet) Columns() []string { return append([]string(nil), r.columns...) }
func (r *rowSet) Close() error      { return nil }

// Next is superseded by NextRow and ScanColumn.
func (r *rowSet) Next([]driver.Value) error { return errors.ErrUnsupported }

func (r *rowSet) NextRow() error {
	if len(r.rows) == 0 {
		return io.EOF
	}
	r.current, r.rows = r.rows[0], r.rows[1:]
	return nil
}

var errScanner = errors.New("a Scanner has panicked")

// ScanColumn defers the panic of a Scanner. Package sql would keep a lock, for which the rows' Close waits.
func (r *rowSet) ScanColumn(scan driver.ScanContext, index int, to any) (err error) {
	defer func() {
		if p := recover(); p != nil {
			r.tx.scanPanic, err = panicError(p), errScanner
		}
	}()
	if err := sql.ConvertAssign(scan, to, r.current[index]); err != nil {
		return &describedError{err, fmt.Sprintf("cannot scan column %s from %T into %T",
			withoutLiterals(r.columns[index]), r.current[index], to)}
	}
	return nil
}

// scanDriver is a database/sql driver that returns the rowSet which it gets as an argument. Only a driver can create
// sql.Rows, whose Scan converts values as Go programmers expect.
type scanDriver struct{ driver.Conn }

func (d scanDriver) Connect(context.Context) (driver.Conn, error) { return d, nil }
func (d scanDriver) Open(string) (driver.Conn, error)             { return d, nil }
func (d scanDriver) Driver() driver.Driver                        { return d }
func (scanDriver) Close() error                                   { return nil }
func (scanDriver) CheckNamedValue(*driver.NamedValue) error       { return nil }

func (scanDriver) QueryContext(_ context.Context, _ string, args []driver.NamedValue) (driver.Rows, error) {
	r := args[0].Value.(*rowSet)
	return r, r.err
}
