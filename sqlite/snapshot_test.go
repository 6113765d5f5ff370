package sqlite

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

// The files in testdata were written with these rules and this update. All later releases must read them.
var goldenRules = script(`
	CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, x, g AS (typeof(x)) STORED);
	CREATE TRIGGER r AFTER INSERT ON t BEGIN INSERT INTO log (rowid) VALUES (new.id); END;
	CREATE TABLE log (rowid);
	CREATE INDEX i ON t (g);
	CREATE TABLE pairs (k TEXT COLLATE NOCASE, v UNIQUE, PRIMARY KEY (k DESC)) WITHOUT ROWID;
	CREATE VIEW v AS SELECT k FROM pairs`, "ALTER TABLE log ADD y DEFAULT 'y'")

const goldenUpdate = `INSERT INTO t (x) VALUES (NULL), (-1), (1.0), (-9e999), (''), (CAST(x'00ff' AS TEXT)), (x''), (0)
DELETE FROM t WHERE id = 8
DELETE FROM log WHERE oid < 7
INSERT INTO pairs VALUES ('a', 1), ('C', 2), ('b', 3)`

func golden(t testing.TB, name string) []byte {
	b, err := os.ReadFile(filepath.Join("testdata", name))
	must(t, err)
	return b
}

func TestFormat1(t *testing.T) {
	t.Parallel()
	want := golden(t, "format1.snapshot")
	executed, restored := open(t, goldenRules), open(t, goldenRules)
	must(t, executed.Version(1, 1))
	executed.doUnder(8, goldenUpdate)
	must(t, restored.Restore(iotest.OneByteReader(bytes.NewReader(want))))
	path := filepath.Join(t.TempDir(), "test.db")
	must(t, os.WriteFile(path, golden(t, "format1.db"), 0o600))
	for name, db := range map[string]replica{"executed": executed, "restored": restored, "stored": openAt(t, path, goldenRules)} {
		if got := db.dump(); !bytes.Equal(got, want) {
			t.Errorf("the %s database has the snapshot %q", name, got)
		}
		db.expect("<nil>;-1;1.0;-Inf;'';'\x00\xff';x'' | 9 | 7,7,'y';8,8,'y'", "SELECT x FROM t ORDER BY id",
			"INSERT INTO t (x) VALUES (1) RETURNING id", "SELECT oid, * FROM log WHERE oid < 9")
	}
}

// forge returns a snapshot of goldenRules with a valid checksum. Strings are text values, and bytes are copied.
func forge(parts ...any) []byte {
	b := bytes.NewBufferString(snapshotMagic + "\x01\x01\x00\x01\x00\x03\x00")
	e := &encoder{bufio.NewWriter(b)}
	for _, part := range parts {
		if text, ok := part.(string); ok {
			_ = e.value(value{kind: tagText, bytes: []byte(text)})
		} else {
			_, _ = e.Write(part.([]byte))
		}
	}
	_, _ = e.Write([]byte{tagEnd, tagEnd})
	_ = e.Flush()
	return binary.BigEndian.AppendUint32(b.Bytes(), crc32.Checksum(b.Bytes(), castagnoli))
}

func TestRestoreRefuses(t *testing.T) {
	t.Parallel()
	good, end := golden(t, "format1.snapshot"), []byte{tagEnd}
	stray := filepath.Join(t.TempDir(), "stray.db")
	db := open(t, goldenRules)
	must(t, db.Restore(bytes.NewReader(forge("CREATE TABLE t (x)", end))))
	db.do("SELECT 1")
	for _, c := range []struct {
		want     string
		snapshot []byte
	}{
		{"unexpected EOF", nil},
		{"unexpected EOF", good[:len(good)/2]},
		{"checksum", good[:len(good)-1]},
		{"checksum", slices.Concat(good, end)},
		{"checksum", bytes.Replace(good, []byte("\x03\x01C"), []byte("\x03\x01D"), 1)},
		{"same application", []byte("key=value\nkey2=value2\n")},
		{"unknown format 9", []byte(snapshotMagic + "\x09")},
		{"header is damaged", []byte(snapshotMagic + "\x01\x01\x01\x01\x00\x03\x00")},
		{"run the newer program", []byte(snapshotMagic + "\x01\x01\x06\x01\x06\x03\x00")},
		{"undo the edit", []byte(snapshotMagic + "\x01\x01\x02\x01\x02\x03\x00")},
		{"exactly one object", forge("ATTACH '" + stray + "' AS x")},
		{"exactly one object", forge("CREATE TABLE t (x); DROP TABLE t", end)},
		{"SELECT", forge("CREATE TABLE t AS " + endless + "SELECT i FROM r")},
		{"random()", forge("CREATE VIEW v AS SELECT random()")},
		{"VIRTUAL", forge("CREATE VIRTUAL TABLE t USING fts5(x)")},
		{"prime_state", forge("CREATE TRIGGER r AFTER UPDATE ON prime_state BEGIN SELECT 1; END")},
		{"out of order", forge("CREATE VIEW v AS SELECT 1", "CREATE TABLE t (x)", end)},
		{"UNIQUE", forge("CREATE TABLE t (x UNIQUE ON CONFLICT IGNORE)", []byte{1, 2, 1, 2, 1, 4, 1, 2, 0})},
		{"unknown tag", forge("CREATE TABLE t (x)", []byte{9})},
		{"the limit is", forge(binary.AppendUvarint([]byte{tagBlob}, 1<<62))},
	} {
		wantError(t, db.Restore(bytes.NewReader(c.snapshot)), c.want)
		empty, err := db.Empty()
		if position, _ := db.Position(); !empty || string(position) != "position" {
			t.Errorf("%s: empty: %v, %v; position: %q", c.want, empty, err, position)
		}
	}
	broken := errors.New("the reader failed")
	if err := db.Restore(io.MultiReader(bytes.NewReader(good[:400]), iotest.ErrReader(broken))); !errors.Is(err, broken) {
		t.Errorf("got %v from a broken reader", err)
	}
	must(t, db.Restore(bytes.NewReader(good)))
	if _, err := os.Stat(stray); err == nil || !bytes.Equal(db.dump(), good) {
		t.Error("a refused snapshot has left a trace")
	}
}

// FuzzRestore gives each input a valid checksum. What Restore accepts must survive another snapshot.
func FuzzRestore(f *testing.F) {
	good := golden(f, "format1.snapshot")
	f.Add(good[:len(good)-4])
	db := open(f, goldenRules)
	f.Fuzz(func(t *testing.T, b []byte) {
		db := replica{db.DB, t}
		err := db.Restore(bytes.NewReader(binary.BigEndian.AppendUint32(slices.Clone(b), crc32.Checksum(b, castagnoli))))
		if state := db.dump(); err == nil {
			must(t, db.Restore(bytes.NewReader(state)))
			if !bytes.Equal(db.dump(), state) {
				t.Error("the snapshot has changed")
			}
		}
	})
}

func TestFailedWriterIsNoFault(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x)"))
	db.do(manyRows + "200")
	s, err := db.Snapshot()
	must(t, err)
	r, w := io.Pipe()
	must(t, r.Close())
	if _, err := s.WriteTo(w); err != io.ErrClosedPipe {
		t.Errorf("got %v", err)
	}
	s.Release()
	db.expect("200", "SELECT count(*) FROM t")
}

// TestSnapshotsAndWAL checks that updates neither wait for a snapshot nor change it, and that the WAL stays small even
// if one snapshot follows the other at once.
func TestSnapshotsAndWAL(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db := open(t, script("CREATE TABLE t (x)"))
		db.maxWAL = 100
		for range 10 {
			want := db.dump()
			s, err := db.Snapshot()
			must(t, err)
			db.do(manyRows + "200") // about 50 pages
			if !bytes.Equal(writeOut(t, s), want) || db.conn.walPages >= db.maxWAL {
				t.Fatalf("the snapshot has changed, or the WAL has grown: %d pages", db.conn.walPages)
			}
		}
		s, err := db.Snapshot()
		must(t, err)
		for range 3 { // each exceeds maxWAL
			db.expect("1000", "exec "+manyRows+"1000")
		}
		s.Release()
		db.do("INSERT INTO t VALUES (1)")
		if db.do("INSERT INTO t VALUES (2)"); db.conn.walPages > 10 {
			t.Errorf("the WAL still has %d pages", db.conn.walPages)
		}
	})
}

func TestWALIsCopied(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x)"))
	db.rules.MaxSteps = 100_000_000
	db.do("INSERT INTO t VALUES (zeroblob(9000000)), (zeroblob(9000000))")
	db.copier.wait()
	if info, err := os.Stat(db.path); err != nil || info.Size() < 18000000 {
		t.Errorf("the file lacks the rows: %v", err)
	}
	db.do("INSERT INTO t VALUES (1)")
	if db.do("INSERT INTO t VALUES (2)"); db.conn.walPages > 10 {
		t.Errorf("the WAL still has %d pages", db.conn.walPages)
	}
	// The copy by an earlier snapshot must not count as that of a WAL which has grown since.
	db.dump()
	db.do("INSERT INTO t VALUES (3)")
	previous := db.copier
	if db.do("INSERT INTO t VALUES (zeroblob(9000000)), (zeroblob(9000000))"); db.copier == previous {
		t.Error("Apply has copied the WAL itself")
	}
}
