package sqlite

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestLogSumsExecutionsAndOmitsScansThatDidNotRun(t *testing.T) {
	t.Parallel()
	rules, log := logged(script(`CREATE TABLE parents (id INTEGER PRIMARY KEY, name TEXT UNIQUE, body BLOB) STRICT;
		CREATE TABLE children (id INTEGER PRIMARY KEY, parent TEXT REFERENCES parents (name)) STRICT`))
	db := open(t, rules)
	db.write(strings.Repeat("INSERT INTO parents (name) VALUES ((SELECT coalesce(max(id), 0) FROM parents));", 4000))
	for _, want := range []string{"exceeded its budget", "INSERT INTO parents", "scanned_rows=0 ", "_test.go:"} {
		if !strings.Contains(log.String(), want) || strings.Contains(log.String(), "executions=1 ") {
			t.Errorf("the log must have %q, and several executions:\n%s", want, log)
		}
	}
	if strings.Contains(log.String(), "SCAN children") {
		t.Errorf("the log has a scan that did not run:\n%s", log)
	}
}

func TestFailuresAreLoggedWithoutValues(t *testing.T) {
	t.Parallel()
	const schema = `CREATE TABLE t (x UNIQUE); INSERT INTO t VALUES ('secret');
		CREATE TRIGGER d BEFORE DELETE ON t BEGIN SELECT raise(ABORT, 'keep ' || old.x); END`
	exec := func(sql string) func(*Tx) error {
		return func(tx *Tx) error {
			_, err := tx.Exec(sql)
			return fmt.Errorf("for secret: %w", err)
		}
	}
	for want, f := range map[string]func(*Tx) error{
		"UNIQUE constraint failed: t.x":     exec("INSERT INTO t VALUES ('secret')"),
		"constraint violation":              exec("DELETE FROM t"),
		"bad JSON path: ?":                  exec("SELECT json_extract('1', x || char(39) || x) FROM t"),
		"no such column: y":                 exec("SELECT y FROM t"),
		"random() differs":                  exec("SELECT random()"),
		"1 parameters, but 0":               exec("SELECT ?"),
		"column x from string into *int":    func(tx *Tx) error { return tx.QueryRow("SELECT x FROM t").Scan(new(int)) },
		`statement="SELECT ? FROM t WHERE `: func(tx *Tx) error { return tx.QueryRow("SELECT 1 FROM t WHERE 0").Scan() },
		"*strconv.NumError":                 func(*Tx) error { _, err := strconv.Atoi("secret"); return err },
		"slowlog_test.go":                   func(*Tx) error { panic("secret") },
		"index out of range [?]":            func(tx *Tx) error { return []error{}[tx.Version+4711471] },
	} {
		rules, log := logged(script(schema))
		open(t, rules).inUpdate(f)
		if !strings.Contains(log.String(), want) || regexp.MustCompile("secret|4711471|0x").Match(log.Bytes()) {
			t.Errorf("the log must have %q, and no value:\n%s", want, log)
		}
	}

	rules, log := logged(script("CREATE TABLE t (x)", "SELECT json_extract('1', x) FROM t"))
	db := open(t, rules)
	db.do("INSERT INTO t VALUES ('secret')")
	must(t, db.Version(1, 2))
	db.do("SELECT 1")
	if !strings.Contains(log.String(), "line 1: bad JSON path: ?") {
		t.Errorf("the log must have the migration's error, and no value:\n%s", log)
	}
}
