package sqlite

import (
	"bytes"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	_ "modernc.org/sqlite"
	lib "modernc.org/sqlite/lib"
)

// outsider opens the file as another program would.
func outsider(t *testing.T, path string) *sql.DB {
	other, err := sql.Open("sqlite", path)
	must(t, err)
	other.SetMaxOpenConns(1)
	t.Cleanup(func() { _ = other.Close() })
	return other
}

func execOutside(t *testing.T, path, statement string) error {
	other := outsider(t, path)
	_, err := other.Exec(statement)
	return errors.Join(err, other.Close())
}

// crash returns the path of a copy of the files, as the end of the process would leave them.
func (r replica) crash() string {
	path := filepath.Join(r.t.TempDir(), "crashed.db")
	for _, suffix := range []string{"", "-wal"} {
		content, err := os.ReadFile(r.path + suffix)
		must(r.t, err)
		must(r.t, os.WriteFile(path+suffix, content, 0o600))
	}
	return path
}

// The row IDs have a gap, which VACUUM closes.
const gappedTable = "CREATE TABLE t (x CHECK (x <> 0)); INSERT INTO t (rowid, x) VALUES (1, 1), (5, 5)"

var foreignWrites = []string{
	"INSERT INTO t VALUES (7)", "UPDATE t SET x = 2 WHERE x = 1", "CREATE TABLE _backup (n)", "CREATE INDEX i ON t (x)",
	"ANALYZE", "VACUUM", "PRAGMA journal_mode = DELETE",
}

func expectReadOnly(t *testing.T, path string) {
	t.Helper()
	for _, statement := range foreignWrites {
		if execOutside(t, path, statement) == nil {
			t.Errorf("another program has run %s", statement)
		}
	}
	must(t, execOutside(t, path, "SELECT * FROM prime_state; PRAGMA wal_checkpoint(TRUNCATE)"))
}

func TestOtherProgramsCannotWrite(t *testing.T) {
	t.Parallel()
	db := open(t, script(gappedTable))
	db.doUnder(8, "SELECT 1")
	old := db.dump()
	db.do("SELECT 1")
	want := db.dump()
	same := func(db replica) {
		t.Helper()
		if !bytes.Equal(db.dump(), want) {
			t.Error("the snapshot has changed")
		}
		db.expect("error: CHECK constraint failed: x <> 0 | 1;5", "INSERT INTO t VALUES (0)", "SELECT x FROM t")
	}
	db.doUnder(9, "SELECT 1")
	expectReadOnly(t, db.path)
	same(db)

	must(t, db.Close())
	expectReadOnly(t, db.path)
	db = db.restart()
	same(db)

	must(t, db.Clear())
	wantError(t, execOutside(t, db.path, "CREATE TABLE _backup (n)"), "readonly")
	for _, db := range []replica{db, open(t, db.rules)} {
		must(t, db.Restore(bytes.NewReader(want)))
		expectReadOnly(t, db.path)
		same(db)
	}

	must(t, db.Restore(bytes.NewReader(old))) // release 1.9.0 must be able to continue this state
	must(t, execOutside(t, db.path, "UPDATE prime_state SET position = x'01'"))
}

// Only the WAL has the switch to rules 9.
func TestCrashedFileIsReadOnly(t *testing.T) {
	t.Parallel()
	db := open(t, script(gappedTable))
	db.doUnder(8, "SELECT 1")
	db = db.restart()
	db.do("INSERT INTO t VALUES (6)")
	path := db.crash()
	expectReadOnly(t, path)
	openAt(t, path, db.rules).expect("1;5;6", "SELECT x FROM t")
}

// A large Restore has many transactions.
func TestFileIsReadOnlyDuringRestore(t *testing.T) {
	if testing.Short() {
		t.Skip("restores 70 MB")
	}
	t.Parallel()
	rules := script("CREATE TABLE t (x); INSERT INTO t " + endless + "SELECT zeroblob(1000000) FROM r LIMIT 70")
	source, db := open(t, rules), open(t, rules)
	source.do("SELECT 1")
	snapshot := source.dump()
	rest := &hookedReader{bytes.NewReader(snapshot[69_000_000:]), func() {
		wantError(t, execOutside(t, db.path, "DELETE FROM t"), "readonly")
	}}
	must(t, db.Restore(io.MultiReader(bytes.NewReader(snapshot[:69_000_000]), iotest.DataErrReader(rest))))
	if !bytes.Equal(db.dump(), snapshot) {
		t.Error("the snapshot has changed")
	}
}

// hookedReader calls a function before its first read.
type hookedReader struct {
	io.Reader
	before func()
}

func (r *hookedReader) Read(b []byte) (int, error) {
	if r.before != nil {
		r.before()
		r.before = nil
	}
	return r.Reader.Read(b)
}

// expectRebuild opens a file that must execute nothing until it is restored, and must keep its rows until then.
func expectRebuild(t *testing.T, path string, rules Rules, snapshot []byte, why string) {
	t.Helper()
	var log bytes.Buffer
	rules.Log = slog.New(slog.NewTextHandler(&log, nil))
	db := openAt(t, path, rules)
	if !strings.Contains(log.String(), why) {
		t.Errorf("the log lacks %q:\n%s", why, &log)
	}
	_, err := db.Apply(nil, []byte("stored by Prime"))
	must(t, err)
	db = db.restart()
	saved := open(t, rules)
	must(t, saved.Restore(bytes.NewReader(db.dump())))
	if got := saved.doUnder(8, "SELECT count(*) > 0 FROM t"); got != "1" {
		t.Errorf("a copy of the rows has the result %q", got)
	}
	_ = expectStopped(t, db, "SELECT 1", "rebuilt from the cluster")

	db = db.restart()
	must(t, db.Restore(bytes.NewReader(snapshot)))
	db = db.restart()
	if !bytes.Equal(db.dump(), snapshot) {
		t.Error("the snapshot has changed")
	}
	db.doUnder(8, "SELECT 1")
}

// Under rules 8, release 1.9.0 must be able to write the file, so every other program can.
func TestForeignTableStaysOutOfSnapshots(t *testing.T) {
	t.Parallel()
	for _, statement := range foreignWrites {
		for _, when := range []string{"before a batch", "before a snapshot", "after Close", "after a crash"} {
			if strings.Contains(statement, "journal_mode") && strings.HasPrefix(when, "before") {
				continue // SQLite refuses it while the file is open
			}
			t.Run(statement+" "+when, func(t *testing.T) {
				db := open(t, script(gappedTable))
				db.doUnder(8, "SELECT 1")
				want, path := db.dump(), db.path
				switch when {
				case "after Close":
					must(t, db.Close())
				case "after a crash":
					path = db.crash()
				}
				must(t, execOutside(t, path, statement))
				switch when {
				case "before a batch":
					_ = expectStopped(t, db, "SELECT 1", "another program has written")
				case "before a snapshot":
					_, err := db.Snapshot()
					wantError(t, err, "another program has written")
				}
				must(t, db.Close())
				expectRebuild(t, path, db.rules, want, "another program")
			})
		}
	}
}

func TestReadingCausesNoRebuild(t *testing.T) {
	t.Parallel()
	db := open(t, script(gappedTable))
	for i, rows := range []string{"1", "300", "1", "300"} {
		db.doUnder(8, manyRows+rows, manyRows+"300\nfail") // the file grows, and does not
		if i == 2 {
			db = openAt(t, db.crash(), db.rules)
		}
		must(t, execOutside(t, db.path, "SELECT * FROM t; PRAGMA wal_checkpoint(TRUNCATE)"))
		must(t, execOutside(t, db.path, fmt.Sprintf("VACUUM INTO '%s/copy'", t.TempDir())))
		var check string
		other := outsider(t, db.path)
		must(t, errors.Join(other.QueryRow("PRAGMA integrity_check").Scan(&check), other.Close()))
		if check != "ok" {
			t.Error(check)
		}
		db.doUnder(8, "SELECT 1")
		db = db.restart()
	}
	db.expect("604", "SELECT count(*) FROM t")
}

// The seal must not cost a page in each commit.
func TestSealIsNotRewritten(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{8, 9} {
		db := open(t, script(gappedTable))
		db.doUnder(rules, "SELECT 1")
		before := db.conn.walPages
		db.doUnder(rules, "UPDATE t SET rowid = 100 WHERE rowid = (SELECT max(rowid) FROM t)") // keeps the size
		if pages := db.conn.walPages - before; pages != 1 {
			t.Errorf("under rules %d, one row has taken %d pages", rules, pages)
		}
	}
}

func TestReplacedFileIsRebuilt(t *testing.T) {
	t.Parallel()
	db := open(t, script(gappedTable))
	db.do("SELECT 1")
	path := filepath.Join(t.TempDir(), "compacted.db")
	must(t, execOutside(t, db.path, fmt.Sprintf("VACUUM INTO '%s'", path)))
	expectRebuild(t, path, db.rules, db.dump(), "another program")
}

// SQLite would notice this by the page count, which the seal replaces.
func TestTruncatedFileIsRebuilt(t *testing.T) {
	t.Parallel()
	db := open(t, script(gappedTable))
	db.doUnder(8, manyRows+"100")
	must(t, db.Close())
	must(t, os.Truncate(db.path, 10*pageBytes))
	_ = expectStopped(t, db.restart(), "SELECT 1", "rebuilt from the cluster")
}

// A file of release 1.9.0 has no seal. TestFormat1 opens it unchanged.
func TestChangedFileOfRelease9IsRebuilt(t *testing.T) {
	t.Parallel()
	for statement, why := range map[string]string{
		"VACUUM":                           "has run VACUUM",
		"ANALYZE":                          "not that of the migrations",
		"CREATE TABLE _litestream_seq (n)": "not that of the migrations",
		"ALTER TABLE t ADD z":              "not that of the migrations",
	} {
		path := filepath.Join(t.TempDir(), "test.db")
		must(t, os.WriteFile(path, golden(t, "format1.db"), 0o600))
		must(t, execOutside(t, path, statement))
		expectRebuild(t, path, goldenRules, golden(t, "format1.snapshot"), why)
	}
}

func TestApplyWaitsForLock(t *testing.T) {
	t.Parallel()
	db := open(t, script(gappedTable))
	db.do("SELECT 1")
	other := &DB{}
	var err error
	other.conn, err = connect(db.path, nil)
	must(t, err)
	_, err = other.begin(true)
	must(t, err)
	calls := 0
	db.conn.interrupted = func() bool { // the other connection ends once Apply has made many attempts
		if calls++; calls == 20 {
			other.conn.close()
		}
		return false
	}
	lib.Xsqlite3_progress_handler(db.conn.tls, db.conn.db, 10, cFunc(onProgress), db.conn.db)
	_, err = db.Apply(nil, []byte("next"))
	must(t, err)
}
