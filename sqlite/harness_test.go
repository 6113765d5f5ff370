package sqlite

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
)

// script returns rules whose payloads are SQL, with a statement in each line. The result has a line for each, with its
// rows or its error. A query starts with "?", and the line "fail" returns an error. An empty update inserts itself.
func script(migrations ...string) Rules {
	return Rules{
		Migrations: migrations,
		Log:        slog.New(slog.DiscardHandler),
		Execute: func(tx *Tx, r app.Record) ([]byte, error) {
			if len(r.Payload) == 0 {
				_, err := tx.Exec("INSERT INTO log VALUES (?)", r.Payload)
				return nil, err
			}
			return runLines(tx, string(r.Payload))
		},
		Query: func(tx *Tx, _ [32]byte, payload []byte) ([]byte, bool, error) {
			lines, ok := strings.CutPrefix(string(payload), "?")
			if !ok {
				return nil, false, nil
			}
			result, err := runLines(tx, lines)
			return result, true, err
		},
	}
}

func runLines(tx *Tx, lines string) ([]byte, error) {
	var results []string
	for line := range strings.SplitSeq(lines, "\n") {
		if line == "fail" {
			return nil, errors.New("the payload says so")
		}
		result, err := runLine(tx, line)
		if err != nil {
			result = "error: " + err.Error()
		}
		results = append(results, result)
	}
	return []byte(strings.Join(results, "\n")), nil
}

// runLine returns rows as "1,'a';2,'b'". The prefixes "exec", "columns" and "steps" select other results.
func runLine(tx *Tx, line string) (string, error) {
	verb, sql, _ := strings.Cut(line, " ")
	switch verb {
	case "exec":
		n, err := tx.Exec(sql)
		return fmt.Sprint(n), err
	case "steps":
		return fmt.Sprint(tx.steps), nil
	case "columns":
		line = sql
	}
	rows, err := tx.Query(line)
	if err != nil {
		return "", err
	}
	columns, err := rows.Columns()
	if verb == "columns" || err != nil {
		return strings.Join(columns, ","), err // without closing the rows
	}
	var all []string
	for rows.Next() {
		values := make([]any, len(columns))
		for i := range values {
			values[i] = &values[i]
		}
		if err := rows.Scan(values...); err != nil {
			return "", err
		}
		var row []string
		for _, v := range values {
			row = append(row, show(v))
		}
		all = append(all, strings.Join(row, ","))
	}
	return strings.Join(all, ";"), rows.Err()
}

func show(v any) string {
	switch v := v.(type) {
	case string:
		return "'" + v + "'"
	case []byte:
		return fmt.Sprintf("x'%x'", v)
	case float64:
		if v == math.Trunc(v) {
			return fmt.Sprintf("%.1f", v)
		}
	}
	return fmt.Sprint(v)
}

// replica is a DB in a test.
type replica struct {
	*DB
	t testing.TB
}

func openAt(t testing.TB, path string, r Rules) replica {
	t.Helper()
	db, err := Open(path, r)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	return replica{db, t}
}

func open(t testing.TB, r Rules) replica {
	t.Helper()
	return openAt(t, filepath.Join(t.TempDir(), "test.db"), r)
}

func (r replica) restart() replica {
	r.t.Helper()
	must(r.t, r.Close())
	next := openAt(r.t, r.path, r.rules)
	must(r.t, next.Version(r.version, 1))
	return next
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func updates(payloads ...string) []app.Record { return updatesUnder(9, payloads...) }

func updatesUnder(rules int, payloads ...string) (batch []app.Record) {
	for _, p := range payloads {
		batch = append(batch, app.Record{Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Payload: []byte(p),
			Rules: rules})
	}
	return batch
}

// do applies one batch, and returns its results, separated by " | ".
func (r replica) do(payloads ...string) string {
	r.t.Helper()
	return r.doUnder(9, payloads...)
}

// doUnder is do for a protocol version.
func (r replica) doUnder(rules int, payloads ...string) string {
	r.t.Helper()
	results, err := r.Apply(updatesUnder(rules, payloads...), []byte("position"))
	must(r.t, err)
	return string(bytes.Join(results, []byte(" | ")))
}

func (r replica) expect(want string, payloads ...string) {
	r.t.Helper()
	if got := r.do(payloads...); got != want {
		r.t.Errorf("%.200q:\n got %.200q\nwant %q", payloads, got, want)
	}
}

func (r replica) dump() []byte {
	r.t.Helper()
	s, err := r.Snapshot()
	must(r.t, err)
	return writeOut(r.t, s)
}

func writeOut(t testing.TB, s app.Snapshot) []byte {
	t.Helper()
	defer s.Release()
	var b bytes.Buffer
	n, err := s.WriteTo(&b)
	if err != nil || n != int64(b.Len()) {
		t.Fatalf("WriteTo returned %d, %v after %d bytes", n, err, b.Len())
	}
	return b.Bytes()
}

func wantError(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want one with %q", err, text)
	}
}
