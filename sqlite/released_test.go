package sqlite

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// Release 1.10.0 computed the expected values and the files of these tests. Never update them: replicas would diverge,
// or stored data would not open. A change needs a new protocol version or a new format.

func goldenUnpacked(t testing.TB, name string) []byte {
	r, err := gzip.NewReader(bytes.NewReader(golden(t, name)))
	must(t, err)
	b, err := io.ReadAll(r)
	must(t, err)
	return b
}

func goldenFormat1(t testing.TB) replica {
	db := open(t, goldenRules)
	must(t, db.Version(1, 1))
	db.doUnder(8, goldenUpdate)
	return db
}

// goldenFormat2 returns a converted database in which no field of the state is zero.
func goldenFormat2(t testing.TB) replica {
	db := goldenFormat1(t)
	db.at(time.Hour, "INSERT INTO t (x) VALUES (zeroblob(127)), (zeroblob(128)), (zeroblob(300)), (datetime())")
	db.rules.Advance = func(tx *Tx, _ int64) error {
		_, err := tx.Exec("SELECT length(zeroblob(9000000))")
		return errors.Join(err, errors.New("an expensive failure"))
	}
	db.at(2*time.Hour, "UPDATE pairs SET v = printf('%0200d', v) WHERE k = 'a'")
	db.rules.Advance = nil
	if s, err := db.conn.state(); err != nil || s.format != format2 || s.advanceAt == 0 {
		t.Fatalf("the state is %+v: %v", s, err)
	}
	return db
}

func goldenFormat3(t testing.TB) replica {
	limits := defaultLogLimits()
	limits.threshold = 1
	return goldenLog(t, limits)
}

// TestReleasedFiles checks that an executed, a restored and a stored database have the same snapshot, and continue
// alike. Open must trust the stored file, and a new file must have the same seal.
func TestReleasedFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		execute  func(testing.TB) replica
		snapshot []byte
	}{
		"format1-sealed": {goldenFormat1, golden(t, "format1.snapshot")},
		"format2":        {goldenFormat2, golden(t, "format2.snapshot")},
		"format3":        {goldenFormat3, goldenUnpacked(t, "format3.snapshot.gz")},
	} {
		t.Run(name, func(t *testing.T) {
			file, path := goldenUnpacked(t, name+".db.gz"), filepath.Join(t.TempDir(), "test.db")
			must(t, os.WriteFile(path, file, 0o600))
			executed := c.execute(t)
			must(t, executed.Close())
			written, err := os.ReadFile(executed.path)
			must(t, err)
			if got, want := sealOf(written), sealOf(file); got != want {
				t.Errorf("the seal is %s, want %s", got, want)
			}
			executed = executed.restart()
			stored, restored := openAt(t, path, executed.rules), open(t, executed.rules)
			if stored.trust != trusted {
				t.Fatal("Open distrusts the stored file")
			}
			must(t, restored.Restore(bytes.NewReader(c.snapshot)))
			for how, db := range map[string]replica{"executed": executed, "restored": restored, "stored": stored} {
				if !bytes.Equal(db.dump(), c.snapshot) {
					t.Errorf("the %s database has another snapshot", how)
				}
				must(t, db.Version(len(db.rules.Migrations)-1, 1))
				db.at(24*time.Hour, "UPDATE t SET x = length(x)")
			}
			if next := executed.dump(); !bytes.Equal(restored.dump(), next) || !bytes.Equal(stored.dump(), next) {
				t.Error("the snapshots differ after an update")
			}
		})
	}
}

// sealOf returns the fields of a file's header that this package sets.
func sealOf(file []byte) string {
	return fmt.Sprintf("%x %x %x %x %x", file[18:20], file[28:32], file[48:52], file[60:64], file[68:92])
}

// TestReleasedLogOfRows pins the schedule of the fill and the sweep, which decides the bytes of each snapshot.
func TestReleasedLogOfRows(t *testing.T) {
	t.Parallel()
	const want = "b232f58a79924fb652ff30d7ca562b42261280b5376f0f3874fbf4c6a468de2f"
	db := open(t, withLog(`CREATE TABLE t (x); CREATE TABLE w (k TEXT PRIMARY KEY, v UNIQUE) WITHOUT ROWID;
		INSERT INTO t `+endless+`SELECT printf('%0*d', i % 90, i) FROM r LIMIT 600`,
		"CREATE TABLE u AS SELECT x FROM t LIMIT 50; ALTER TABLE w ADD y DEFAULT 1", "DROP TABLE u"))
	sum := sha256.New()
	for i := range 90 {
		must(t, db.Version(i/30, 1))
		db.at(time.Duration(i*i*i)*time.Second, strings.ReplaceAll([]string{
			"", "UPDATE t SET x = zeroblob($i * 3) WHERE rowid % 30 = $i % 30", "DELETE FROM t WHERE rowid % 90 = $i",
			"REPLACE INTO w (k, v) VALUES ('k$i', $i % 7)", insertRows("t", 20, "$i"),
		}[i%5], "$i", fmt.Sprint(i)))
		sum.Write(db.dump())
	}
	if got := fmt.Sprintf("%x", sum.Sum(nil)); got != want || db.conn.log.firstPage == 0 {
		t.Errorf("the snapshots have the digest %s, want %s; the log's head is %+v", got, want, db.conn.log.logHead)
	}
}

// pricedSchema is the database of testdata/rules9.txt.
const pricedSchema = notesTable + `;
	CREATE TABLE large (id INTEGER PRIMARY KEY, a BLOB, b);
	INSERT INTO large VALUES (1, zeroblob(50000), 1), (2, zeroblob(200), 2);
	CREATE TABLE tree (id INTEGER PRIMARY KEY, parent REFERENCES tree ON DELETE CASCADE);
	INSERT INTO tree ` + endless + `SELECT i, nullif(i - 1, 0) FROM r LIMIT 40;
	CREATE TABLE pairs (k TEXT PRIMARY KEY, v UNIQUE) WITHOUT ROWID;
	CREATE TRIGGER r AFTER INSERT ON pairs BEGIN INSERT INTO notes (body) VALUES (new.k); END`

// outcome returns the steps of a statement, and a digest of its rows or the kind of its error. It undoes the statement.
func (r replica) outcome(sql string) (text string) {
	r.inUpdate(func(tx *Tx) error {
		before := tx.steps
		rows, err := runLine(tx, sql)
		kind := fmt.Sprintf("%.4x", sha256.Sum256([]byte(rows)))
		switch {
		case errors.Is(err, ErrRefused):
			kind = "refused"
		case errors.Is(err, ErrConstraint):
			kind = "violation"
		case err != nil:
			kind = "error"
		}
		text = fmt.Sprint(before-tx.steps, " ", kind)
		return Reject(nil)
	})
	return text
}

// TestReleasedStatements pins the price and the result of each allowed function, and of each kind of statement.
func TestReleasedStatements(t *testing.T) {
	t.Parallel()
	db, text := open(t, script(pricedSchema)), string(golden(t, "rules9.txt"))
	for line := range strings.Lines(text) {
		want, sql, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if got := db.outcome(sql); got != want {
			t.Errorf("%s: got %q, want %q", sql, got, want)
		}
	}
	names, err := db.conn.texts("SELECT DISTINCT name FROM pragma_function_list")
	must(t, err)
	names = slices.DeleteFunc(names, func(name string) bool { return db.conn.checkFunction(name) != nil })
	if len(names) != 88 {
		t.Errorf("rules 9 allow %d functions, want 88: %s", len(names), names)
	}
}

// TestReleasedLimits pins the limits of rules 9 that the other tests do not reach exactly.
func TestReleasedLimits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string][2]int64{
		"advanceFactor": {advanceFactor, 4}, "stepsPerPayloadByte": {stepsPerPayloadByte, 2},
		"inMemorySteps": {inMemorySteps, 4_000_000}, "maxMaxSteps": {maxMaxSteps, 1 << 56},
		"maxPausedSteps": {maxPausedSteps, 4_000_000_000}, "maxValueBytes": {maxValueBytes, 16 << 20},
		"maxReadBytes": {maxReadBytes, 64 << 20}, "rowsOverhead": {rowsOverhead, 512},
		"valueOverhead": {valueOverhead, 32}, "sizeClasses": {sizeClasses, 18}, "writtenBytes": {writtenBytes, 64},
		"dropAtOnce": {dropAtOnce, 8}, "fillPerSecond": {fillPerSecond, 4 << 20}, "minTimedPages": {minTimedPages, 16},
		"convertedSteps": {(&Rules{MaxSteps: 7}).convertedSteps(0), 700},
	} {
		if c[0] != c[1] {
			t.Errorf("%s is %d, want %d", name, c[0], c[1])
		}
	}
}

// TestReleasedName pins DB.String. The command follow stores its hash in copy.json, and refuses any other database.
func TestReleasedName(t *testing.T) {
	t.Parallel()
	if got := (&DB{path: "/state.db"}).String(); got != "SQLite database /state.db" {
		t.Errorf("the name is %q", got)
	}
}
