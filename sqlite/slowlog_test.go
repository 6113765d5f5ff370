package sqlite

import (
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
