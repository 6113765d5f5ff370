package sqlite

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
)

// These tests have data that a client could choose in order to stall, stop or split the replicas.

func TestFailedReplaceKeepsTheSizes(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER, body TEXT) STRICT"))
	db.do("REPLACE INTO t VALUES (1, 1, printf('%1000d', 1))")
	if result := db.do("REPLACE INTO t VALUES (1, 'no number', '')"); !strings.Contains(result, "cannot store TEXT") {
		t.Fatal(result)
	}
	db.checkSizes()
}

func TestStepsDoNotDependOnAnEarlierRun(t *testing.T) {
	t.Parallel()
	const sql = `WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < ?1)
		SELECT count(*) FROM r GROUP BY iif(i > 0, ?2, 'top')`
	db := open(t, script(oneTable))
	db.cost(sql, 1_000_000, strings.Repeat("a", 60_000))
	if cached, fresh := db.cost(sql, 500, "a"), db.restart().cost(sql, 500, "a"); cached != fresh || fresh < 0 {
		t.Errorf("the cached statement takes %d steps, and a new one %d", cached, fresh)
	}
}

type textOnly string

func (s *textOnly) Scan(v any) error { *s = textOnly(v.(string)); return nil }

func TestPanicInScannerRejectsTheCall(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	rules.Execute = func(tx *Tx, r app.Record) ([]byte, error) {
		label := textOnly("ignored")
		_ = tx.QueryRow("SELECT ? ->> 'label'", string(r.Payload)).Scan(&label) // the call fails in spite of this
		return []byte(label), nil
	}
	db := open(t, rules)
	if db.expect("rejected | a", `{"label":1}`, `{"label":"a"}`); db.warning(warnPanic) == "" {
		t.Error("the panic was not reported")
	}
}

func TestHiddenWorkIsCharged(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		schema, sql string
		arg         any
	}{
		"a path without $": {`CREATE TABLE t (doc); INSERT INTO t VALUES ('{` + strings.Repeat(`"a":1,`, 9999) + `"b":1}')`,
			"SELECT doc ->> ? FROM t", strings.Repeat("\\\n", 30_000) + "x"},
		"a deep cascade": {`CREATE TABLE t (id INTEGER PRIMARY KEY, parent INTEGER REFERENCES t ON DELETE CASCADE);
			CREATE INDEX i ON t (parent); INSERT INTO t ` + endless + `SELECT i, nullif(i - 1, 0) FROM r LIMIT 990`,
			"DELETE FROM t WHERE id = ?", 1},
		"rows that may have a page each": {"CREATE TABLE t (id INTEGER PRIMARY KEY, seen); INSERT INTO t " + endless +
			"SELECT i, 0 FROM r LIMIT 10000", "UPDATE t SET seen = 1 WHERE id <= ?", 10_000},
	} {
		if steps := open(t, script(c.schema)).cost(c.sql, c.arg); steps >= 0 {
			t.Errorf("%s takes only %d steps", name, steps)
		}
	}
}

// SQLite walks through the chunks of the journal after each statement.
func TestJournalHasFewChunks(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x); INSERT INTO t "+endless+"SELECT zeroblob(1300) FROM r LIMIT 3000"))
	before := db.do("SELECT count(*) FROM t")
	db.inUpdate(func(tx *Tx) error {
		_, err := tx.Exec("UPDATE t SET x = 1")
		journal := cStruct[lib.TMemJournal](db.conn.pager().Fsjfd)
		if size := journal.Fendpoint.FiOffset; err != nil || size < 4e6 || size/int64(journal.FnChunkSize) > 300 {
			t.Errorf("%v; the journal has %d bytes in chunks of %d", err, size, journal.FnChunkSize)
		}
		return Reject(nil)
	})
	db.expect(before, "SELECT count(*) FROM t WHERE length(x) = 1300")
}

func TestExpensiveAdvancePausesAfterAFailure(t *testing.T) {
	t.Parallel()
	rules := script("CREATE TABLE t (x); INSERT INTO t VALUES (-1)")
	rules.MaxSteps = 100_000 // so it pauses for 1 s
	var calls []time.Duration
	rules.Advance = func(tx *Tx, now int64) error {
		calls = append(calls, time.Duration(now))
		_, err := tx.Exec(endless + "SELECT max(i) FROM (SELECT i FROM r LIMIT (SELECT x FROM t))")
		return err
	}
	db := open(t, rules)
	const step = 400 * time.Millisecond
	for i, payload := range []string{"fail", "fail", "fail", "fail", "UPDATE t SET x = 1", "", "", "", ""} {
		batch := updates(payload)
		batch[0].Time = int64(i) * int64(step)
		_, err := db.Apply(batch, nil)
		state := db.dump()
		must(t, errors.Join(err, db.Restore(bytes.NewReader(state))))
	}
	if want := []time.Duration{0, 3 * step, 6 * step, 7 * step, 8 * step}; !slices.Equal(calls, want) {
		t.Errorf("Advance was called at %v, want %v", calls, want)
	}
}

// A converted database has a large budget, which must not exempt it.
func TestPauseOfAdvanceFollowsItsWork(t *testing.T) {
	t.Parallel()
	rules := script(oneTable, "CREATE TABLE other (x)")
	rules.MaxSteps = 1e9
	calls := 0
	rules.Advance = func(tx *Tx, _ int64) error {
		calls++
		tx.spend(200_000_000)
		return errors.New("failed")
	}
	db := open(t, rules)
	db.do("SELECT 1")
	if s, err := db.conn.state(); err != nil || time.Duration(s.advanceAt) != 500*time.Second {
		t.Errorf("Advance pauses for %v: %v", time.Duration(s.advanceAt), err)
	}
	before := calls
	db = db.restart()
	db.do("SELECT 1")
	db.expectReport("version 0, schema 0, advance")
	must(t, db.Version(1, 2))
	if db.do("SELECT 1"); calls != before+1 {
		t.Errorf("a new version called Advance %d times, want 1", calls-before)
	}
}
