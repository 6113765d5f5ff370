package sqlite

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/primebft/prime/app"
)

// withLog returns rules that convert a database at its first row, with pages of 4 KiB and other limits to scale.
func withLog(migrations ...string) Rules {
	rules := script(migrations...)
	rules.logLimits = &logLimits{threshold: 1, page: 4096, step: 512, fill: 16 << 10, timed: 16 << 10, notes: 64 << 10}
	return rules
}

// at applies one ordinal with an agreed timestamp, which is a tick without a payload. It returns the bytes that the log
// has grown by.
func (r replica) at(now time.Duration, payload string) int64 {
	r.t.Helper()
	record := app.Record{Index: 1, Total: 1, Rules: 9}
	if payload != "" {
		record = updates(payload)[0]
	}
	record.Time = int64(now)
	before := r.conn.log.end
	results, err := r.Apply([]app.Record{record}, nil)
	must(r.t, err)
	if result := string(results[0]); strings.Contains(result, "error") || result == "rejected" {
		r.t.Fatalf("%.100s: %s", payload, result)
	}
	return r.conn.log.end - before
}

// convert applies ticks until the log has all rows, and returns the time of the last one.
func (r replica) convert(now time.Duration) time.Duration {
	for r.at(now, ""); r.conn.log.filling(); r.at(now, "") {
		now += clockTick
	}
	return now
}

// expectRestorable compares the rows and the snapshot with those of a restored database.
func (r replica) expectRestorable() {
	r.t.Helper()
	restored, snapshot := open(r.t, r.rules), r.dump()
	must(r.t, restored.Restore(bytes.NewReader(snapshot)))
	restored.expectRows(r.dumpRows())
	if !bytes.Equal(restored.dump(), snapshot) {
		r.t.Error("the restored database has another snapshot")
	}
}

func insertRows(table string, count int, value string) string {
	return fmt.Sprintf("WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT %d) "+
		"INSERT INTO %s (x) SELECT %s FROM r", count, table, value)
}

func TestConversionInAnIdleCluster(t *testing.T) {
	t.Parallel()
	rules := script("CREATE TABLE t (x)")
	rules.logLimits = defaultLogLimits()
	rules.logLimits.threshold = 20 * 1000 * 1008
	db := open(t, rules)
	for range 20 {
		if db.at(0, insertRows("t", 1000, "zeroblob(1000)")); db.conn.log.active() {
			t.Fatal("the conversion has started below the threshold")
		}
	}
	for tick, want := range []int64{0, 20, 41, 62, 83} {
		grown := db.at(time.Duration(tick)*clockTick, "")
		db = db.restart()
		if p := db.Report().Conversion; grown > 4<<20+64<<10 || p.Total != 20*1000*1008 || 100*p.Done/p.Total != want {
			t.Fatalf("tick %d has appended %d bytes, and the progress is %+v; want %d %%", tick, grown, p, want)
		}
	}
	db.expectRestorable()
	if db.at(5*clockTick, ""); db.Report().Conversion != (app.Progress{}) {
		t.Errorf("the conversion has not ended: %+v", db.Report())
	}
	if size := len(db.dump()); size > 21<<20 {
		t.Errorf("the snapshot has %d bytes", size)
	}
}

func TestLogStaysNearTheSizeOfTheRows(t *testing.T) {
	t.Parallel()
	const queue = "DELETE FROM t WHERE rowid IN (SELECT rowid FROM t LIMIT 5)\n"
	for name, c := range map[string]struct {
		update string // of 200 rows of 200 bytes
		factor float64
	}{
		"updates":   {"UPDATE t SET x = printf('%0200d', $i) WHERE rowid % 40 = $i % 40", 1.9},
		"appends":   {insertRows("t", 1, "zeroblob(200)"), 1.9},
		"queue":     {queue + insertRows("t", 5, "zeroblob(200)"), 3.5},
		"large row": {"REPLACE INTO t (rowid, x) VALUES (1000, zeroblob(100000 + $i))", 4},
	} {
		t.Run(name, func(t *testing.T) {
			db := open(t, withLog("CREATE TABLE t (x)"))
			db.at(0, insertRows("t", 200, "zeroblob(200)"))
			now := db.convert(0)
			for i := range 150 {
				db.at(now, strings.ReplaceAll(c.update, "$i", fmt.Sprint(i)))
				l := &db.conn.log
				if size, rows := l.end-l.firstPage*l.limits.page, db.conn.catalog.rowBytes(); float64(size) > c.factor*float64(rows) {
					t.Fatalf("after %d updates, the log has %d bytes for %d bytes of rows", i, size, rows)
				}
			}
			db.expectRestorable()
		})
	}
}

func TestOnlyDifferencesEnterTheLog(t *testing.T) {
	t.Parallel()
	db := open(t, withLog(`CREATE TABLE t (x); INSERT INTO t VALUES (1); ALTER TABLE t ADD r REAL DEFAULT 2;
		CREATE TABLE k (a COLLATE NOCASE, b REAL, c, PRIMARY KEY (b DESC, a)) WITHOUT ROWID;
		INSERT INTO k VALUES ('a', 0, 3)`))
	now := db.convert(0)
	for _, update := range []string{
		"UPDATE t SET x = x\nUPDATE k SET c = c",
		"UPDATE t SET x = 2\nUPDATE t SET x = 1",
		"INSERT INTO t (x) VALUES (2)\nDELETE FROM t WHERE x = 2",
		"UPDATE k SET a = 'A'\nREPLACE INTO k VALUES ('a', -0.0, 3)",
	} {
		if grown := db.at(now, update); grown != 0 {
			t.Errorf("%q has appended %d bytes", update, grown)
		}
	}
	db.at(now, "UPDATE k SET a = 'A'\nINSERT INTO k VALUES ('B', -0.0, 4)\nUPDATE k SET c = c")
	db.expectRestorable()
}

func TestDeletedRowsLeaveSnapshotsWithinAWeek(t *testing.T) {
	t.Parallel()
	for _, kept := range []int{0, 1, 100, 990} {
		db := open(t, withLog("CREATE TABLE t (x)"))
		db.at(0, insertRows("t", 1000, fmt.Sprintf("printf('%%100s', iif(i > %d, 'secret', ''))", kept)))
		now := db.convert(0)
		db.at(now, "DELETE FROM t WHERE x LIKE '%secret' AND rowid % 4 = 0")
		for i := range 3 { // within the limit of the notes
			db.at(now, fmt.Sprintf("DELETE FROM t WHERE x LIKE '%%secret' AND rowid %% 4 = %d", i+1))
		}
		for hour := range 7 * 24 {
			db.at(now+time.Duration(hour)*time.Hour, "")
		}
		if bytes.Contains(db.dump(), []byte("secret")) {
			t.Errorf("with %d other rows, the snapshot still has deleted ones", kept)
		}
		db.expectRestorable()
	}
}

func TestMigrationsOfALog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		script  string
		missing int64 // bytes of rows that are left to the conversion
	}{
		{"CREATE INDEX i ON t (x); CREATE TABLE IF NOT EXISTS t (x)", 0},
		{"UPDATE t SET x = 1 WHERE rowid = 1", 0},
		{"ALTER TABLE u ADD y", 16},
		{"ALTER TABLE t ADD y", 1000 * 216},
		{"UPDATE t SET x = zeroblob(100)", 1000 * 108},
		{"ALTER TABLE t RENAME TO x; ALTER TABLE u RENAME TO t; ALTER TABLE x RENAME TO u", 1000*208 + 8},
	} {
		db := open(t, withLog("CREATE TABLE t (x); CREATE TABLE u (x); INSERT INTO u VALUES (1)", c.script))
		db.at(0, insertRows("t", 1000, "zeroblob(200)"))
		now := db.convert(0)
		_, err := db.TryMigration(t.Context(), app.Trial{Version: 1, Rules: 9})
		must(t, err)
		must(t, db.Version(1, 1))
		grown, p := db.at(now, ""), db.Report().Conversion
		if grown > 100 || p.Total-p.Done != c.missing || db.trial.later != c.missing {
			t.Errorf("%s: it has appended %d bytes, the progress is %+v, and the trial has expected %d bytes", c.script,
				grown, p, db.trial.later)
		}
		db.expectRestorable()
		db.convert(now)
		db.expectRestorable()
	}
}

// TestEveryPlaceOfALog restores a database after each step of the fill and the sweep, and continues with it. A migration
// alters the table that the fill has reached.
func TestEveryPlaceOfALog(t *testing.T) {
	t.Parallel()
	rules := script(`CREATE TABLE a (x); CREATE TABLE b (x); CREATE TABLE c (x);
		CREATE TABLE k (x, y COLLATE NOCASE, PRIMARY KEY (y DESC, x DESC)) WITHOUT ROWID;`+
		insertRows("a", 9, "i")+`; INSERT INTO b SELECT * FROM a; INSERT INTO c SELECT * FROM a;
		INSERT INTO k SELECT x, substr('aBc', x % 3 + 1, 1) FROM a`, "ALTER TABLE a ADD y")
	rules.logLimits = &logLimits{threshold: 1, page: 64, step: 320, fill: 320, timed: 320, notes: 1 << 20}
	first, restored := open(t, rules), open(t, rules)
	for week := range 32 {
		for _, db := range []replica{first, restored} {
			must(t, db.Version(min(week/2, 1), 1))
			db.at(time.Duration(week)*7*24*time.Hour, "")
		}
		snapshot := restored.dump()
		if !bytes.Equal(first.dump(), snapshot) {
			t.Fatalf("week %d: the snapshots differ", week)
		}
		must(t, restored.Restore(bytes.NewReader(snapshot)))
		restored.expectRows(first.dumpRows())
	}
	if l := &first.conn.log; l.filling() || l.firstPage == 0 {
		t.Errorf("the log has the head %+v", l.logHead)
	}
}

// A step of the sweep must not read more rows than it appends.
func TestLogSearchesByKey(t *testing.T) {
	t.Parallel()
	db := open(t, withLog(`CREATE TABLE t (x); INSERT INTO t VALUES (1); CREATE TABLE k (a COLLATE RTRIM, b, c,
		PRIMARY KEY (b COLLATE NOCASE DESC, a, c DESC)) WITHOUT ROWID; CREATE INDEX i ON k (b)`))
	db.convert(0)
	for _, table := range db.conn.catalog.tables {
		for _, sql := range append([]string{table.access.get, table.access.remove}, table.access.after...) {
			plan, err := db.conn.rows("EXPLAIN QUERY PLAN " + sql)
			must(t, err)
			if step := fmt.Sprint(plan[0][3]); len(plan) != 1 || strings.Count(step, "?") != strings.Count(sql, "?") {
				t.Errorf("%s has the plan %v", sql, plan)
			}
		}
	}
}

func TestLargestKeyInALog(t *testing.T) {
	t.Parallel()
	rules := script("CREATE TABLE t (x PRIMARY KEY) WITHOUT ROWID")
	rules.MaxSteps, rules.logLimits = 100_000_000, defaultLogLimits()
	rules.logLimits.threshold = 1
	db := open(t, rules)
	db.at(0, "INSERT INTO t VALUES (zeroblob(16777216 - 5))")
	db.at(0, "")
	if grown := db.at(clockTick, ""); grown < maxValueBytes {
		t.Fatalf("the fill has appended %d bytes", grown)
	}
	db.expectRestorable()
}

func TestDamagedPageIsAFault(t *testing.T) {
	t.Parallel()
	db := open(t, withLog("CREATE TABLE t (x); INSERT INTO t VALUES (printf('%9000s', ''))"))
	db.convert(0)
	must(t, db.use(func(c *conn) error {
		s, err := db.begin(true)
		return cmp.Or(err, c.exec("UPDATE sqlite_prime_chunks SET bytes = zeroblob(length(bytes))"), db.commit(s))
	}))
	s, err := db.Snapshot()
	must(t, err)
	defer s.Release()
	_, err = s.WriteTo(io.Discard)
	wantError(t, err, "the log of rows is damaged")
	_, err = db.Position()
	wantError(t, err, "rebuilt from the cluster")
}

// goldenLog returns a database whose log has been dropped in part, and lacks some rows of an altered table.
func goldenLog(t testing.TB, limits *logLimits) replica {
	rules := goldenRules
	rules.logLimits = limits
	rules.Migrations = append(slices.Clone(rules.Migrations), "ALTER TABLE t ADD z DEFAULT 2.5")
	db := open(t, rules)
	must(t, db.Version(1, 1))
	db.at(0, goldenUpdate+"\n"+insertRows("t", 8, fmt.Sprintf("zeroblob(%d)", limits.page/4)))
	now := db.convert(time.Second)
	for i := range 8 {
		db.at(now, fmt.Sprintf("UPDATE t SET x = zeroblob(%d) WHERE id = %d", limits.page/5, 9+i))
	}
	db.at(now+6*time.Hour, "DELETE FROM pairs WHERE k = 'B'")
	must(t, db.Version(2, 1))
	db.at(now+6*time.Hour+30*time.Millisecond, "")
	if l := &db.conn.log; l.firstPage == 0 || !l.filling() {
		t.Fatalf("the log has the head %+v", l.logHead)
	}
	return db
}

// TestFormat3 freezes the format, and the limits that decide its bytes.
func TestFormat3(t *testing.T) {
	t.Parallel()
	limits := defaultLogLimits()
	if want := (logLimits{250_000_000, 256 << 10, 32 << 10, 4 << 20, 1 << 20, 32 << 20}); *limits != want {
		t.Errorf("the limits are %+v", limits)
	}
	limits.threshold = 1
	executed := goldenLog(t, limits)
	file, err := gzip.NewReader(bytes.NewReader(golden(t, "format3.snapshot.gz")))
	must(t, err)
	want, err := io.ReadAll(file)
	must(t, err)
	restored := open(t, executed.rules)
	must(t, restored.Restore(iotest.HalfReader(bytes.NewReader(want))))
	restored.expectRows(executed.dumpRows())
	if !bytes.Equal(executed.dump(), want) || !bytes.Equal(restored.dump(), want) {
		t.Error("the snapshot differs from the stored one")
	}
}

func tinyLimits() *logLimits {
	return &logLimits{threshold: 1, page: 256, step: 32, fill: 128, timed: 128, notes: 1 << 20}
}

// resum gives a snapshot with as many pages as that of db the checksums of its content.
func resum(db replica, good, changed []byte) []byte {
	l := &db.conn.log
	size := int(l.limits.page)
	first, _ := l.readPage(l.firstPage, l.limits.page)
	start := bytes.Index(good, first)
	end := start + int(l.end/l.limits.page-l.firstPage)*size
	var digests uint32
	for page := range slices.Chunk(changed[start:end], size) {
		digest := pageDigest(page)
		digests = crc32.Update(digests, castagnoli, digest[:])
	}
	_, n := binary.Varint(good[end+1:])
	rest := append(appendValue(nil, value{kind: tagInteger, integer: int64(digests)}), changed[end+1+n:len(good)-4]...)
	crc := crc32.Checksum(slices.Concat(changed[:start], rest), castagnoli)
	return binary.BigEndian.AppendUint32(slices.Concat(changed[:end], rest), crc)
}

// TestRestoreChecksALog changes single bytes. With correct checksums, Restore must refuse the snapshot, or the database
// must work.
func TestRestoreChecksALog(t *testing.T) {
	t.Parallel()
	source := goldenLog(t, tinyLimits())
	good, db := source.dump(), open(t, source.rules)
	must(t, db.Version(2, 1))
	if !bytes.Equal(resum(source, good, good), good) {
		t.Fatal("resum is wrong")
	}
	stride := 7
	if testing.Short() {
		stride = 97
	}
	for at := 0; at < len(good); at += stride {
		changed := slices.Clone(good)
		changed[at] ^= 1 << (at % 3)
		for _, bad := range [][]byte{changed, good[:at]} {
			err := db.Restore(bytes.NewReader(bad))
			if empty, fault := db.Empty(); err == nil || !empty || fault != nil {
				t.Fatalf("byte %d: got %v; empty: %v, %v", at, err, empty, fault)
			}
		}
		if db.Restore(bytes.NewReader(resum(source, good, changed))) == nil {
			for day := range 4 {
				db.at(time.Duration(day)*24*time.Hour, "")
			}
			db.dump()
		}
		must(t, db.failed())
	}
}
