package sqlite

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const eventsTable = `CREATE TABLE events (at DEFAULT CURRENT_TIMESTAMP, day AS (date(at)),
	CHECK (at <= CURRENT_TIMESTAMP));
	CREATE INDEX by_month ON events (strftime('%m', at));
	CREATE VIEW recent AS SELECT at FROM events WHERE at > datetime('now', '-1 hour');
	INSERT INTO events DEFAULT VALUES`

func (r replica) doAt(at string, payload string) string {
	r.t.Helper()
	now, err := time.Parse(time.DateTime, at)
	must(r.t, err)
	batch := updates(payload)
	batch[0].Time = now.UnixNano()
	results, err := r.Apply(batch, nil)
	must(r.t, err)
	return string(results[0])
}

func TestDateFunctionsGiveTheAgreedTime(t *testing.T) {
	t.Parallel()
	db := open(t, script(eventsTable))
	db.doAt("2041-02-03 04:05:06", "SELECT 1")
	got := db.doAt("2041-02-04 00:00:00.250",
		"INSERT INTO events DEFAULT VALUES\nSELECT *, unixepoch('subsec') FROM events")
	if got != "\n'2041-02-03 04:05:06','2041-02-03',2.24354880025e+09;"+
		"'2041-02-04 00:00:00','2041-02-04',2.24354880025e+09" {
		t.Errorf("got %q", got)
	}
	restored := open(t, db.rules)
	must(t, restored.Restore(bytes.NewReader(db.dump())))
	for _, db := range []replica{db.restart(), restored} {
		got, _ := db.QueryFrom([32]byte{}, []byte("?SELECT at, CURRENT_DATE FROM recent"))
		if string(got) != "'2041-02-04 00:00:00','2041-02-04'" {
			t.Errorf("a query has returned %q", got)
		}
	}
}

func TestTimeZonesAreRefused(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable+"; INSERT INTO t VALUES (1, 'UTC')"))
	for _, modifier := range []string{"'LocalTime'", "x", "CAST('utc' AS BLOB)", "'localtime' || char(0) || 'x'"} {
		db.expect("error: "+errTimeZone.Error(), "SELECT datetime('now', '+1 day', "+modifier+") FROM t")
	}
	for migration, want := range map[string]string{
		"CREATE TABLE u (\nat DEFAULT (datetime('now', 'localtime')))":                             "time zone",
		"CREATE TABLE u (m); INSERT INTO u VALUES ('utc'); SELECT date('now', m) FROM u":           "time zone",
		"CREATE TABLE u (at); UPDATE u SET at = time(at, 'utc')":                                   "time zone",
		"CREATE VIEW v AS SELECT date('now', '+1 day', 'UTC')":                                     "time zone",
		"CREATE TABLE u (at); CREATE TRIGGER r AFTER DELETE ON u BEGIN SELECT date(1, 'utc'); END": "time zone",
	} {
		_, err := Open(filepath.Join(t.TempDir(), "test.db"), script(migration))
		wantError(t, err, want)
	}
}

// Release 1.9.0 accepts all of these scripts but the last.
func TestNamesOfDateFunctionsAreNoCalls(t *testing.T) {
	t.Parallel()
	const table = "CREATE TABLE time (id INTEGER PRIMARY KEY, zone TEXT DEFAULT 'UTC')"
	for _, migration := range []string{
		table,
		"CREATE TABLE date (x, 'utc'); INSERT INTO date ('utc') VALUES (1); INSERT INTO date (x, 'utc') VALUES (1, 2)",
		"CREATE TABLE time (x, utc, UNIQUE (x, utc)); CREATE TABLE u (a, b, FOREIGN KEY (a, b) REFERENCES time (x, 'utc'))",
		"CREATE TABLE time (x, utc); CREATE INDEX i ON time (x, 'utc')",
		"CREATE VIEW date (x, 'localtime') AS SELECT 1, 2",
		"CREATE TABLE u AS WITH time (x, 'utc') AS (SELECT 1, 2) SELECT * FROM time",
		"CREATE VIEW v AS SELECT date('now', 'utc'); DROP VIEW v",
		table + "; ALTER TABLE time ADD at DEFAULT CURRENT_TIMESTAMP",
	} {
		db := open(t, script(migration))
		db.expect("1", "SELECT 1")
		if schema := db.Report().Schema; schema != 0 {
			t.Errorf("%s: the schema is %d", migration, schema)
		}
	}
}

// Replicas of 1.9.0 refuse the date functions, so their peers must do so, too.
func TestDateFunctionsNeedRules9(t *testing.T) {
	t.Parallel()
	rules, log := logged(script(oneTable, "CREATE TABLE u (at DEFAULT CURRENT_TIMESTAMP)", ""))
	db := open(t, rules)
	must(t, db.Version(1, 1))
	const want = "error: SQL refused: date() can read the replica's clock or time zone; pass Record.Time as an " +
		"argument, store it as an integer, and format it in Go | error: no such table: u"
	got := db.doUnder(8, "SELECT date()", "SELECT * FROM u")
	if got != want || !strings.Contains(log.String(), "rules = 9") {
		t.Errorf("got %q, and the log:\n%s", got, log)
	}
	must(t, db.Version(2, 2))
	db.expect("'1970-01-01 00:00:00'", "INSERT INTO u DEFAULT VALUES RETURNING at")
}
