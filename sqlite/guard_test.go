package sqlite

import (
	"database/sql"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
)

const oneTable = "CREATE TABLE t (id INTEGER PRIMARY KEY, x UNIQUE)"

// inUpdate runs f as an update, and returns its result.
func (r replica) inUpdate(f func(*Tx) error) string {
	r.t.Helper()
	defer func(execute func(*Tx, app.Record) ([]byte, error)) { r.rules.Execute = execute }(r.rules.Execute)
	r.rules.Execute = func(tx *Tx, _ app.Record) ([]byte, error) { return []byte("done"), f(tx) }
	return r.do("x")
}

func TestRefusalsNameConstructAndRemedy(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable))
	for _, c := range [][3]string{
		{"SELECT RaNdOm()", "random()", "let the client send"},
		{"SELECT pow(2, 0.5)", "pow()", "integer arithmetic"},
		{"SELECT last_insert_rowid()", "last_insert_rowid()", "RETURNING"},
		{"SELECT changes()", "changes()", "Tx.Exec"},
		{"SELECT json_group_array(x) FROM t", "json_group_array()", "group_concat"},
		{"SELECT json_group_object(id, x) FROM t", "json_group_object()", "group_concat"},
		{"SELECT json_pretty('[]')", "json_pretty()", "in Go"},
		{"SELECT load_extension('x')", "load_extension()", "in Go"},
		{"SELECT sqlite_version()", "sqlite_version", "your own"},
		{"INSERT OR rollback INTO t VALUES (1, 1)", "ROLLBACK", "ABORT"},
		{"; /* x */ pragma foreign_keys = off", "PRAGMA", "remove it"},
		{"\xef\xbb\xbfEXPLAIN SELECT 1", "EXPLAIN", "shell"},
		{"SELECT 1; COMMIT", "COMMIT", "return an error"},
		{"ATTACH '' AS x", "ATTACH", "in this one"},
		{"VACUUM", "VACUUM", "remove it"},
		{"ANALYZE", "ANALYZE", "INDEXED BY"},
		{"CREATE TEMP TABLE u (x)", "TEMP", "ordinary"},
		{"CREATE TABLE temp.u (x)", "TEMP", "ordinary"},
		{"CREATE TABLE u (x)", "CREATE", "Rules.Migrations"},
		{"ALTER TABLE t ADD y", "ALTER", "Rules.Migrations"},
		{"SELECT * FROM main.'SQLITE_master'", "sqlite_master", "your own"},
		{"SELECT * FROM `dbstat`", "dbstat", "your own"},
		{"SELECT $a(') FROM sqlite_dbpage --')", "sqlite_dbpage", "your own"},
		{"SELECT ?1from\"pragma_page_count\"", "pragma_page_count", "your own"},
		{"UPDATE prime_state SET applied = 0", "prime_state", "your own"},
		{"SELECT $2, $1", "$2", "?2"},
		{"SELECT 1\x00; DELETE FROM t", "NUL", "argument"},
		{"INSERT INTO t VALUES (9223372036854775807, 1)", "row ID", "smaller IDs"},
	} {
		db.inUpdate(func(tx *Tx) error {
			_, err := tx.Exec(c[0])
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c[1]) || !strings.Contains(err.Error(), c[2]) {
				t.Errorf("%q: got %v, want a refusal with %q and %q", c[0], err, c[1], c[2])
			}
			return err
		})
	}
	db.expect("'ROLLBACK; random()'", "SELECT 'ROLLBACK; random()' -- sqlite_master")
}

func TestAllowedFunctionsExist(t *testing.T) {
	t.Parallel()
	names, err := open(t, script(oneTable)).conn.texts("SELECT name FROM pragma_function_list")
	must(t, err)
	builtin := setOf(strings.Join(names, " "))
	for name := range allowedFunctions {
		if !builtin[name] {
			t.Errorf("SQLite has no function %s", name)
		}
	}
}

func TestSubtypeFunctionsAreListed(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable+"; CREATE VIEW v AS SELECT json_array(json('[1]'))"))
	names, err := db.conn.texts("SELECT name FROM pragma_function_list WHERE flags & ?", lib.SQLITE_SUBTYPE)
	must(t, err)
	reads := setOf(strings.Join(names, " "))
	for name := range allowedFunctions {
		if reads[name] != subtypeFunctions[name] {
			t.Errorf("%s reads subtypes: %v", name, reads[name])
		}
	}
	db.expect("'[[1]]'", "SELECT * FROM v")
}

func TestOpenRefusesMigrations(t *testing.T) {
	t.Parallel()
	for migration, want := range map[string]string{
		"CREATE TABLE u (x DEFAULT (abs(RANDOM())))":                                         "random()",
		"CREATE INDEX i ON t (pow(x, 2))":                                                    "pow()",
		"ALTER TABLE t ADD y CHECK (y > random())":                                           "random()",
		"ALTER TABLE t ADD y AS (sin(x))":                                                    "sin()",
		"CREATE TABLE u (x, y AS (json_array(x)) STORED)":                                    "json_array()",
		"CREATE INDEX i ON t (json_quote(x))":                                                "json_quote()",
		"CREATE VIEW v AS SELECT date('now', 'localtime')":                                   "localtime",
		"CREATE TRIGGER r AFTER UPDATE OF x ON t BEGIN SELECT 1; SELECT pi(); END":           "pi()",
		"CREATE TRIGGER r AFTER DELETE ON t BEGIN SELECT 1; SELECT RAISE(ROLLBACK, ''); END": "ROLLBACK",
		"CREATE TABLE u (x UNIQUE ON CONFLICT ROLLBACK)":                                     "ROLLBACK",
		"CREATE TABLE u AS SELECT rootpage FROM sqlite_schema":                               "sqlite_schema",
		"CREATE TABLE u AS SELECT * FROM (SELECT x, x, x, x, x, x FROM t)":                   "a name with AS",
		"CREATE TABLE u (rowid, OID, _rowid_)":                                               "rename one",
		"CREATE VIRTUAL TABLE u USING fts5(x)":                                               "VIRTUAL",
		"CREATE TEMP TRIGGER r AFTER INSERT ON t BEGIN SELECT 1; END":                        "TEMP",
		"BEGIN; CREATE TABLE u (x)":                                                          "BEGIN",
	} {
		_, err := Open(filepath.Join(t.TempDir(), "test.db"), script(oneTable, migration))
		if wantError(t, err, want); !errors.Is(err, ErrRefused) || len(config.Problems(err)) != 1 {
			t.Errorf("%s: %v is not a refusal and a config.Problem", migration, err)
		}
		wantError(t, err, "migration 1")
	}
}

func TestArgumentsAndValues(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x, d DATETIME)"))
	result := db.inUpdate(func(tx *Tx) error {
		_, err := tx.Exec("INSERT INTO t (x) VALUES (?)", time.Unix(1, 0))
		wantError(t, err, "Record.Time")
		_, err = tx.Exec("INSERT INTO t (x) VALUES (?)", 1, 2)
		wantError(t, err, "1 parameters, but 2 arguments")
		_, err = tx.Exec("INSERT INTO t (x) VALUES (?)", uint64(1)<<63)
		wantError(t, err, "argument 1")
		if err := tx.QueryRow("SELECT x FROM t").Scan(new(int)); err != sql.ErrNoRows {
			t.Errorf("got %v from an empty table", err)
		}
		wantError(t, tx.QueryRow(`SELECT "typo" FROM t`).Scan(new(string)), "no such column")
		n, err := tx.Exec("INSERT INTO t (x) VALUES (?), (?), (?); INSERT INTO t VALUES (?, ?), (?3, NULL); -- end",
			[]byte(nil), true, sql.NullString{}, uint8(7), "2020-01-01 10:00:00", [32]byte{0xab})
		if n != 5 {
			t.Errorf("%d rows have changed, want 5", n)
		}
		return err
	})
	if result != "done" {
		t.Fatal(result)
	}
	db.expect("x'',<nil>;1,<nil>;<nil>,<nil>;7,'2020-01-01 10:00:00';x'ab"+strings.Repeat("00", 31)+"',<nil>",
		"SELECT * FROM t")
	db.expect("5\n0", "exec UPDATE t SET d = 1\nexec SELECT 1")
}

func TestRowsMayStayOpen(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable+"; INSERT INTO t VALUES (1, 1), (2, 2)"))
	var kept *Tx
	db.inUpdate(func(tx *Tx) error {
		kept = tx
		rows, err := tx.Query("SELECT x FROM t")
		for err == nil && rows.Next() { // a cursor would see the new rows, and never end
			tx.QueryRow("INSERT INTO t (x) SELECT max(x) + 1 FROM t RETURNING id")
			_, err = tx.Query("SELECT x FROM t")
		}
		return err
	})
	db.expect("4", "SELECT count(*) FROM t")
	if n := db.scanner.Stats().InUse; n != 0 {
		t.Errorf("%d results are still open", n)
	}
	_, err := kept.Exec("DELETE FROM t")
	wantError(t, err, "do not keep a Tx")
}

const endless = "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r) "

func TestLimits(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	rules.MaxSteps = 5000
	db := open(t, rules)
	// The neighbours of the interrupted write must be executed once.
	db.expect("1 | rejected | rejected | 1 | 1;2", "exec INSERT INTO t (x) VALUES (-1)",
		"INSERT INTO t (x) VALUES (0)\nINSERT INTO t (x) "+endless+"SELECT i FROM r", endless+"SELECT max(i) FROM r",
		"exec INSERT INTO t (x) VALUES (-2)", "SELECT id FROM t")
	db.expect("rejected", strings.Repeat("SELECT * FROM t\n", 1000)) // the steps of all statements count
	db.rules.MaxSteps = 1e9
	db = open(t, db.rules)
	db.expect("error: string or blob too big", "SELECT zeroblob(16777217)")
	db.expect("rejected", endless+"SELECT zeroblob(4000000) FROM r LIMIT 17")
	for i := range 2 * maxCached {
		db.do("DELETE FROM t WHERE x = 1" + strings.Repeat(" ", i))
	}
	if n := len(db.conn.cache[executing]); n > maxCached {
		t.Errorf("%d statements are cached", n)
	}
}

func TestExhaustedCounterIsNoFullDisk(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, x UNIQUE)"))
	db.expect("1 | rejected | 0 | rejected | 1 | 1;5", "exec INSERT INTO t VALUES (1, 1)",
		"INSERT INTO t VALUES (9223372036854775807, 2), (NULL, 3)",
		"exec INSERT OR IGNORE INTO t VALUES (9223372036854775807, 1)", "INSERT INTO t VALUES (NULL, 2)",
		"exec INSERT INTO t VALUES (5, 5)", "SELECT id FROM t")

	// Opening a temporary file leaves no errno.
	must(t, db.conn.exec("PRAGMA cache_size = 1"))
	db.expect("rejected", "INSERT INTO t (x) "+endless+
		"SELECT DISTINCT printf('%01000000d', i) FROM (SELECT i FROM r LIMIT 3) ORDER BY 1")
}

// SQLite counts violations. The parent '01' matches the children of '1' in one direction only, so the count ends at -1.
func TestNegativeCountOfDeferredKeys(t *testing.T) {
	t.Parallel()
	db := open(t, script(`CREATE TABLE parent (k TEXT PRIMARY KEY);
		CREATE TABLE child (k INTEGER REFERENCES parent DEFERRABLE INITIALLY DEFERRED);
		INSERT INTO parent VALUES ('1'); INSERT INTO child VALUES (1), (1)`))
	const negative = "INSERT INTO child VALUES (2); INSERT INTO parent VALUES ('01')"
	db.expect("rejected", negative)
	db.expect("rejected | rejected", negative, "INSERT INTO child VALUES (3)")
}
