package sqlite

import (
	"bytes"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
)

func TestFailedUpdateChangesNothing(t *testing.T) {
	t.Parallel()
	var log bytes.Buffer
	rules := script(oneTable + "; CREATE TABLE child (id REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
	rules.Log, rules.Rejected = slog.New(slog.NewTextHandler(&log, nil)), []byte("no")
	db := open(t, rules)
	db.expect("no | no | 1\n1 | 2,2", "INSERT INTO t VALUES (1, 1)\nfail", "INSERT INTO child VALUES (2)",
		"exec INSERT INTO child VALUES (2)\nexec INSERT INTO t VALUES (2, 2)", "SELECT * FROM t")
	result := db.inUpdate(func(tx *Tx) error {
		_, err := tx.Exec("INSERT INTO t VALUES (3, 3); INSERT INTO t VALUES (4, 3)")
		if !errors.Is(err, ErrConstraint) {
			t.Errorf("got %v, want ErrConstraint", err)
		}
		return fmt.Errorf("wrapped: %w", Reject([]byte("taken")))
	})
	if result != "taken" || strings.Count(log.String(), "Execute failed") != 2 {
		t.Errorf("got the result %q, and the log:\n%s", result, &log)
	}
	if result := db.inUpdate(func(tx *Tx) error { panic(tx.QueryRow("DELETE FROM child")) }); result != "no" {
		t.Errorf("a panic has the result %q", result)
	}
	db.expect("2,2 | 2", "SELECT * FROM t", "SELECT * FROM child")
}

// rejectingValuer is an argument whose conversion rejects the update.
type rejectingValuer struct{}

func (rejectingValuer) Value() (driver.Value, error) { return nil, Reject([]byte("invalid")) }

func TestPanicWithARejectionHasTheDefaultResult(t *testing.T) {
	t.Parallel()
	result := open(t, script(oneTable)).inUpdate(func(tx *Tx) error {
		_, err := tx.Exec("SELECT ?", rejectingValuer{})
		panic(err)
	})
	if result != "rejected" {
		t.Errorf("got %q", result)
	}
}

// The restore that follows Clear needs the space of the old content.
func TestClearReleasesTheSpace(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (v)"))
	for range 20 {
		db.expect("1", "exec INSERT INTO t VALUES (zeroblob(50000))")
	}
	must(t, db.use((*conn).checkpoint))
	size := func() int64 {
		info, err := os.Stat(db.path)
		must(t, err)
		return info.Size()
	}
	before := size()
	must(t, db.Clear())
	if after := size(); before < 1e6 || after > before/10 {
		t.Errorf("the file had %d bytes, and has %d", before, after)
	}
}

// A panic of Query reaches the replica in a read, which reports the failure. In an update, it is a result.
func TestPanicInQuery(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	query := rules.Query
	rules.Query = func(tx *Tx, client [32]byte, payload []byte) ([]byte, bool, error) {
		if string(payload) == "?panic" {
			panic(fmt.Sprint("secret", tx.QueryRow("SELECT * FROM t")))
		}
		return query(tx, client, payload)
	}
	db := open(t, rules)
	db.expect("1 | rejected | 1,1", "exec INSERT INTO t VALUES (1, 1)", "?panic", "SELECT * FROM t")
	func() {
		defer func() {
			if p := recover(); p != "a value of type string" { // the replica logs it
				t.Errorf("the replica gets the panic %v", p)
			}
		}()
		db.QueryFrom([32]byte{1}, []byte("?panic"))
		t.Error("the panic has not reached the replica")
	}()
	db.expect("1,1", "?SELECT * FROM t")
}

// A confirmed query may be ordered later, so a failure before the classification must not confirm one.
func TestFailureConfirmsNoQuery(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	rules.Query = func(_ *Tx, _ [32]byte, payload []byte) ([]byte, bool, error) {
		return nil, string(payload) == "?", Reject([]byte("no member"))
	}
	const write = "INSERT INTO t VALUES (1, 1)"
	db := open(t, rules)
	db.expect("no member", write)
	if result, ok := db.QueryFrom([32]byte{1}, []byte(write)); ok {
		t.Errorf("a write is a query with the answer %q", result)
	}
	if result, ok := db.QueryFrom([32]byte{1}, []byte("?")); !ok || string(result) != "no member" {
		t.Errorf("a rejected query: %q, %v", result, ok)
	}
}

// The reader learns only that the payload is no query, so the log must have the cause.
func TestFailureOfUnconfirmedQueryIsLogged(t *testing.T) {
	t.Parallel()
	rules, log := script(oneTable), new(bytes.Buffer)
	rules.Log = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	rules.Query = func(*Tx, [32]byte, []byte) ([]byte, bool, error) { return nil, false, errors.New("the cause") }
	db := open(t, rules)
	db.do("SELECT 1")
	log.Reset()
	_, serial := db.QueryFrom([32]byte{}, nil)
	_, onView, err := db.view().QueryFrom(t.Context(), [32]byte{}, nil)
	if serial || onView || err != nil || strings.Count(log.String(), `error="the cause"`) != 2 {
		t.Errorf("got %v, %v and the error %v, with the log:\n%s", serial, onView, err, log)
	}
}

func TestQuery(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable))
	ask := func(payload, want string) {
		t.Helper()
		if got, ok := db.QueryFrom([32]byte{1}, []byte(payload)); !ok || !strings.Contains(string(got), want) {
			t.Errorf("%s: got %q, %v, want %q", payload, got, ok, want)
		}
	}
	initial := db.dump()
	if ask("?SELECT count(*) + 7 FROM t", "7"); !bytes.Equal(db.dump(), initial) {
		t.Error("a query before the first record has stored the migration")
	}
	db.do("INSERT INTO t (x) VALUES (NULL)")
	ask("?INSERT INTO t (x) VALUES (NULL)", "a write in Rules.Query") // although the statement is cached
	ask("?fail", "rejected")
	db.expect("rejected | 1", "?fail", "?SELECT count(*) FROM t")
	if _, ok := db.QueryFrom([32]byte{1}, []byte("DELETE FROM t")); ok {
		t.Error("an update was answered as a query")
	}
}

func TestAdvanceRunsFirstInEachOrdinal(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	rules.Advance = func(tx *Tx, now int64) error {
		_, err := tx.Exec("INSERT INTO t (x) VALUES (NULL); INSERT INTO t (x) VALUES (?)", now)
		return err
	}
	batch := append([]app.Record{{Index: 1, Time: 5}, {Index: 1, Time: 5}}, updates("SELECT x FROM t", "SELECT x FROM t")...)
	batch[2].Time, batch[3].Time, batch[3].Index = 6, 7, 2
	results, err := open(t, rules).Apply(batch, nil)
	if got, want := fmt.Sprintf("%s", results), "[  <nil>;5;<nil>;6 <nil>;5;<nil>;6]"; err != nil || got != want {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}
}

func TestFailedMigrationWaitsForNextVersion(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x)", "ALTER TABLE t ADD y; CREATE UNIQUE INDEX i ON t (x)", "ALTER TABLE t ADD z"))
	expect := func(version, schema int, columns string) {
		t.Helper()
		must(t, db.Version(version, 1))
		db.expect(columns, "columns SELECT * FROM t")
		db.inUpdate(func(tx *Tx) error {
			if tx.Version != version || tx.Schema != schema {
				t.Errorf("got version %d and schema %d, want %d and %d", tx.Version, tx.Schema, version, schema)
			}
			return nil
		})
	}
	db.do("INSERT INTO t VALUES (1), (1)")
	expect(1, 0, "x")
	db.do("DELETE FROM t")
	db = db.restart()
	expect(1, 0, "x")
	expect(2, 2, "x,y,z")
	wantError(t, db.Version(3, 1), "run the newer program")
}

func TestMigrationKeepsRows(t *testing.T) {
	t.Parallel()
	const first = oneTable + `; CREATE TABLE child (id REFERENCES t ON DELETE CASCADE);
		INSERT INTO t VALUES (1, zeroblob(10000)), (2, 'no JSON'); INSERT INTO child VALUES (1)`
	db := open(t, script(first, `CREATE TABLE u (id INTEGER PRIMARY KEY, x); INSERT INTO u SELECT * FROM t;
		DROP TABLE t; ALTER TABLE u RENAME TO t`))
	must(t, db.Version(1, 1))
	db.expect("1 | 2\n0", "SELECT * FROM child", "exec DELETE FROM t\nSELECT count(*) FROM child")

	_, err := Open(filepath.Join(t.TempDir(), "test.db"), script(first, "DELETE FROM t"))
	wantError(t, err, "a row of table child violates a foreign key")
	_, err = Open(filepath.Join(t.TempDir(), "test.db"), script(first, "ALTER TABLE t ADD y AS (x ->> 'k')"))
	wantError(t, err, "malformed JSON")
	_, err = Open(filepath.Join(t.TempDir(), "test.db"), script(first,
		"ALTER TABLE t ADD y NOT NULL DEFAULT (CAST(NULL AS INT))"))
	wantError(t, err, "NULL in the NOT NULL column y")
	_, err = Open(filepath.Join(t.TempDir(), "test.db"), script(first,
		"CREATE TRIGGER r AFTER DELETE ON t BEGIN DELETE FROM typo; END"))
	wantError(t, err, "no such table")

	db = open(t, script("CREATE TABLE t (x)", "ALTER TABLE t ADD y DEFAULT '"+strings.Repeat("y", 1000)+"'"))
	db.rules.MaxSteps = 100_000_000
	db.expect("1", "exec INSERT INTO t VALUES (zeroblob(16777000))")
	must(t, db.Version(1, 1))
	db.expect("x", "columns SELECT * FROM t") // with y, the row could not be restored
}

func TestOpenRefusesOtherFiles(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		edit, want string
		migrations []string
	}{
		{"SELECT 1", "run the newer program", []string{oneTable}},
		{"SELECT 1", "undo the edit", []string{oneTable + " WITHOUT ROWID", ""}},
		{"PRAGMA application_id = 0", "content that Prime has not written", []string{oneTable, ""}},
		{"PRAGMA user_version = 9", "unknown format 9", []string{oneTable, ""}},
	} {
		db := open(t, script(oneTable, ""))
		must(t, db.Version(1, 1))
		db.do("INSERT INTO t VALUES (1, 1)")
		_, err := db.begin(true)
		must(t, errors.Join(err, db.conn.script(c.edit, "COMMIT"), db.Close()))
		before, err := os.ReadFile(db.path)
		must(t, err)
		_, err = Open(db.path, script(c.migrations...))
		wantError(t, err, c.want)
		if after, _ := os.ReadFile(db.path); !bytes.Equal(before, after) || len(config.Problems(err)) != 1 {
			t.Errorf("%s: the file has changed, or the error is no config.Problem", c.want)
		}
	}
	_, err := Open(filepath.Join(t.TempDir(), "test.db"), Rules{})
	wantError(t, err, "set Execute")
	_, err = Open(filepath.Join(t.TempDir(), "missing", "test.db"), script(oneTable))
	wantError(t, err, "no such file")
}

func TestFilesArePrivate(t *testing.T) {
	t.Parallel()
	db := openAt(t, filepath.Join(t.TempDir(), "a?b#c%20.db"), script(oneTable))
	db.do("INSERT INTO t VALUES (1, 1)")
	for _, suffix := range []string{"", "-wal", "-shm"} {
		info, err := os.Stat(db.path + suffix)
		if must(t, err); info.Mode() != 0o600 {
			t.Errorf("%s has the mode %v", info.Name(), info.Mode())
		}
	}
	must(t, db.Close())
	if _, err := db.Position(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("got %v after Close", err)
	}
}

func TestInterruptEndsOneApply(t *testing.T) {
	t.Parallel()
	rules := script(oneTable)
	rules.MaxSteps = 1 << 62
	db := open(t, rules)
	db.rules.Advance = func(*Tx, int64) error { db.Interrupt(); return nil }
	_, err := db.Apply(updates("INSERT INTO t VALUES (1, 1)\n"+endless+"SELECT max(i) FROM r"), nil)
	wantError(t, err, "interrupted")
	db.rules.Advance = nil
	db.Interrupt()
	db.expect("0,5000", endless+"SELECT (SELECT count(*) FROM t), count(*) FROM (SELECT i FROM r LIMIT 5000)")
}

// expectStopped checks that a local fault ends Apply and all later calls, although the rules ignore errors.
func expectStopped(t *testing.T, db replica, payload, want string) error {
	t.Helper()
	results, err := db.Apply(updates(payload), []byte("lost"))
	if wantError(t, err, want); results != nil {
		t.Errorf("a local fault has the result %q", results)
	}
	_, later := db.Position()
	wantError(t, later, want)
	return err
}

const manyRows = "INSERT INTO t (x) " + endless + "SELECT printf('%0900d', i) FROM r LIMIT "

func TestCorruptionStops(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x)"))
	db.do(manyRows + "100")
	must(t, db.Close())
	file, err := os.ReadFile(db.path)
	must(t, err)
	clear(file[len(file)-4096:])
	must(t, os.WriteFile(db.path, file, 0o600))
	const scan, want = "SELECT max(x) FROM t", "move it aside"

	db = db.restart()
	_ = expectStopped(t, db, scan, want)

	db = db.restart()
	if result, ok := db.QueryFrom([32]byte{1}, []byte("?"+scan)); ok {
		t.Errorf("a query has the result %q", result)
	}
	_ = expectStopped(t, db, "SELECT 1", want)

	db = db.restart()
	s, err := db.Snapshot()
	must(t, err)
	_, err = s.WriteTo(io.Discard)
	s.Release()
	wantError(t, err, want)
	_ = expectStopped(t, db, "SELECT 1", want)

	must(t, db.Close())
	must(t, os.WriteFile(db.path, bytes.Repeat([]byte("text"), 5000), 0o600))
	_, err = Open(db.path, db.rules)
	wantError(t, err, want)
}

func TestLockStops(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable))
	lib.Xsqlite3_busy_timeout(db.conn.tls, db.conn.db, 0)
	other, err := connect(db.path, nil)
	must(t, err)
	defer other.close()
	must(t, other.exec("BEGIN IMMEDIATE"))
	_ = expectStopped(t, db, "SELECT 1", "locked")
}

func TestLackOfMemoryStops(t *testing.T) {
	t.Parallel()
	db := open(t, script(oneTable))
	db.do("SELECT 1")
	// SQLite reports a program above this limit as it does a failed allocation.
	lib.Xsqlite3_limit(db.conn.tls, db.conn.db, lib.SQLITE_LIMIT_VDBE_OP, 200)
	_ = expectStopped(t, db, "SELECT x"+strings.Repeat(", x + x", 500)+" FROM t", "out of memory")
}
