package sqlite

import (
	"cmp"
	"database/sql/driver"
	"fmt"
	"math"
	"strings"

	lib "modernc.org/sqlite/lib"
)

// format is the version of the file and of its snapshots. It also says which rules the database follows.
type format int

const (
	format1 format = 1 // until the first record with rules 9
	format2 format = 2
	format3 format = 3 // of a snapshot that is a log of rows; the file keeps format 2
)

// stateFields is the number of a state's values in each format, without the position.
var stateFields = map[format]int{format1: 3, format2: 8, format3: 9}

// stateColumns are the columns of prime_state after the position.
var stateColumns = []string{"applied", "attempted", "digest", "engine", "max_steps", "time", "sizes", "advance_at",
	"log"}

// state is the row of the table prime_state. All but the position is part of a snapshot.
type state struct {
	format    format
	position  []byte
	applied   int    // number of migrations that have succeeded
	attempted int    // one more than the last version that has tried to migrate
	digest    string // of the applied migrations

	// Format 1 lacks the rest.
	engine    string // the version of SQLite that executes the records
	maxSteps  int64  // the budget of an update
	time      int64  // the agreed timestamp of the last record
	sizes     []byte // of each table, and of the large values in each column
	advanceAt int64  // the agreed time before which Rules.Advance is not called

	log []byte // the head of the log of rows; empty unless the format is 3
}

func (s *state) rules9() bool { return s.format >= format2 }

// values returns what a snapshot stores, in the order of stateColumns.
func (s *state) values() []any {
	all := []any{int64(s.applied), int64(s.attempted), s.digest, s.engine, s.maxSteps, s.time, s.sizes, s.advanceAt,
		s.log}
	return all[:stateFields[s.format]]
}

// parseState is the inverse of state.values. It reports whether the values are valid.
func parseState[V any](values []V) (s state, valid bool) {
	for f, n := range stateFields {
		if n == len(values) {
			s.format, valid = f, true
		}
	}
	var applied, attempted int64
	fields := []any{&applied, &attempted, &s.digest, &s.engine, &s.maxSteps, &s.time, &s.sizes, &s.advanceAt, &s.log}
	for i := 0; i < len(values) && valid; i++ {
		switch to := fields[i].(type) {
		case *int64:
			*to, valid = any(values[i]).(int64)
		case *string:
			*to, valid = any(values[i]).(string)
		case *[]byte:
			*to, valid = any(values[i]).([]byte)
		}
	}
	s.applied, s.attempted = int(applied), int(attempted)
	ordered := 0 <= applied && applied <= attempted && attempted <= math.MaxInt32
	return s, valid && ordered && (s.maxSteps > 0) == s.rules9()
}

func (c *conn) state() (state, error) {
	var rows [][]driver.Value
	err := c.each("SELECT * FROM prime_state", nil, func(s *stmt) error {
		// SQLite compiles the statement again if the format has changed.
		row, _, err := s.values(int(lib.Xsqlite3_column_count(c.tls, s.handle)))
		rows = append(rows, row)
		return err
	})
	if err != nil {
		return state{}, err
	}
	if len(rows) == 1 {
		s, valid := parseState(rows[0][1:])
		position, ok := rows[0][0].([]byte)
		if s.format == format3 && len(s.log) == 0 {
			s.format = format2
		}
		if valid && ok {
			s.position = position
			return s, nil
		}
	}
	return state{}, &sqlError{code: lib.SQLITE_CORRUPT, text: "the table prime_state is damaged"}
}

// store writes all but the position.
func (c *conn) store(s state) error {
	values := s.values()
	return c.exec("UPDATE prime_state SET "+strings.Join(stateColumns[:len(values)], " = ?, ")+" = ?", values...)
}

// storePosition writes the position, and what any record can change.
func (c *conn) storePosition(s state) error {
	if !s.rules9() {
		return c.exec("UPDATE prime_state SET position = ?", s.position)
	}
	return c.exec("UPDATE prime_state SET position = ?, time = ?, sizes = ?, advance_at = ?, log = ?", s.position,
		s.time, s.sizes, s.advanceAt, s.log)
}

// useFormat2 converts a file of format 1, within a transaction. The caller must then store a state.
func (c *conn) useFormat2() error {
	const add = "ALTER TABLE prime_state ADD COLUMN "
	if err := c.script(logSchema...); err != nil { // now, so that the conversion does not change the schema
		return err
	}
	return c.script(add+"engine TEXT", add+"max_steps INTEGER", add+"time INTEGER", add+"sizes BLOB",
		add+"advance_at INTEGER", add+"log BLOB DEFAULT x''", fmt.Sprint("PRAGMA user_version = ", format2),
		"PRAGMA writable_schema = RESET") // continue with the schema that a restart would load
}

// raiseRules switches the database to rules 9.
func (a *attempt) raiseRules() error {
	s := &a.state
	s.format, s.engine = format2, linkedEngine
	s.maxSteps, a.db.conn.legacy = a.db.rules.convertedSteps(s.attempted-1), false
	return cmp.Or(a.normalize(), a.db.conn.useFormat2(), a.db.conn.store(*s), a.db.conn.remeasure(s.applied))
}
