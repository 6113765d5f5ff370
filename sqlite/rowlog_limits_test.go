package sqlite

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"
)

func (r replica) logBytes() int64 {
	l := &r.conn.log
	return l.end - l.firstPage*l.limits.page
}

// Each update exceeds the limit of the notes, and renumbers its table.
func TestBulkUpdatesOfALog(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		tables string // that are updated in turn
		kept   int    // rows of a table that is not
		ticks  int    // between two updates; each fills half a table
	}{
		"slower than the fill":      {"a", 1, 12},
		"faster than the fill":      {"a", 1, 1},
		"two tables in turn":        {"ab", 1, 2},
		"beside a large table":      {"a", 300, 12},
		"fast beside a large table": {"ab", 300, 2},
	} {
		t.Run(name, func(t *testing.T) {
			rules := withLog("CREATE TABLE kept (x); CREATE TABLE a (x); CREATE TABLE b (x)")
			rules.logLimits.page, rules.logLimits.fill, rules.logLimits.notes = 1024, 5000, 8000
			db := open(t, rules)
			load := insertRows("kept", c.kept, "zeroblob(100)")
			for _, table := range c.tables {
				load += "\n" + insertRows(string(table), 100, "zeroblob(100)")
			}
			db.at(0, load)
			now := db.convert(0)
			first := db.logBytes()
			for i := range 24 {
				db.at(now, fmt.Sprintf("UPDATE %c SET x = printf('%%100d', %d)", c.tables[i%len(c.tables)], i))
				for range c.ticks {
					now += clockTick
					if db.at(now, ""); db.logBytes() > first*5/2 {
						t.Fatalf("after %d updates, the log has grown from %d to %d bytes", i, first, db.logBytes())
					}
				}
				if i%6 == 5 {
					db.expectRestorable()
				}
			}
		})
	}
}

func TestRepeatedMigrationsOfALog(t *testing.T) {
	t.Parallel()
	migrations := []string{"CREATE TABLE t (x, c0)"}
	for i := range 5 {
		migrations = append(migrations, fmt.Sprintf("ALTER TABLE t RENAME c%d TO c%d", i, i+1))
	}
	db := open(t, withLog(migrations...))
	db.at(0, insertRows("t", 300, "iif(i = 200, 'secret', zeroblob(200))"))
	now := db.convert(0)
	first := db.logBytes()
	db.at(now, "DELETE FROM t WHERE rowid = 200")
	for i := range 5 {
		must(t, db.Version(i+1, 1))
		now = db.convert(now + time.Hour)
		if size := db.logBytes(); size > first*3/2 || bytes.Contains(db.dump(), []byte("secret")) {
			t.Fatalf("the log has grown from %d to %d bytes, or has kept a deleted row", first, size)
		}
	}
	db.expectRestorable()
}

// The sweep finishes circles while the fill is within a table.
func TestUpdatesDuringTheFillOfALog(t *testing.T) {
	t.Parallel()
	rules := withLog("CREATE TABLE a (x); CREATE TABLE b (x)", "ALTER TABLE b ADD y")
	rules.logLimits.page, rules.logLimits.fill = 512, 2048
	db := open(t, rules)
	db.at(0, "INSERT INTO a VALUES (1)\n"+insertRows("b", 50, "zeroblob(200)"))
	now := db.convert(0)
	must(t, db.Version(1, 1))
	db.at(now+clockTick, "")
	for i := range 12 {
		db.at(now+clockTick, fmt.Sprintf("UPDATE a SET x = zeroblob(1000 + %d)", i))
	}
	if l := &db.conn.log; !l.filling() || l.filled == 0 {
		t.Fatalf("the log has the head %+v", l.logHead)
	}
	db.expectRestorable()
}

func TestRepeatedKeyColumnsOfALog(t *testing.T) {
	t.Parallel()
	const table = "(a, b, x, PRIMARY KEY (a COLLATE NOCASE, a, b COLLATE NOCASE, b)) WITHOUT ROWID;"
	db := open(t, withLog("CREATE TABLE t "+table+"CREATE TABLE u "+table+`INSERT INTO t VALUES ('a', 'b', 'secret');
		ALTER TABLE t ADD y DEFAULT 'default'; ALTER TABLE u ADD y DEFAULT 'default'`))
	now := db.convert(0)
	for _, update := range []string{"INSERT INTO u SELECT * FROM t", "UPDATE t SET x = NULL",
		"INSERT INTO t VALUES ('A', 'b', zeroblob(200), 'y')", "REPLACE INTO t VALUES ('A', 'b', NULL, 'default')",
		"DELETE FROM u"} {
		db.at(now, update)
		db.checkSizes()
		db.expectRestorable()
	}
}

func TestOnlyTheTableWithTheMostNotesIsFilledAgain(t *testing.T) {
	t.Parallel()
	for _, rows := range []int{512, 600} { // the notes reach their limit exactly, or exceed it
		db := open(t, withLog("CREATE TABLE large (x); CREATE TABLE small (x)"))
		db.at(0, insertRows("large", 100, "zeroblob(1000)")+"\n"+insertRows("small", rows, "1"))
		db.at(db.convert(0), "UPDATE small SET x = 2\nINSERT INTO large VALUES (1)")
		if missing := db.conn.log.missingBytes(); missing != int64(rows*bytesPerValue) {
			t.Errorf("with %d rows, the fill must append %d bytes", rows, missing)
		}
		db.expectRestorable()
	}
}

// The time of a step follows its rows and values, if they are small.
func TestSmallValuesCountAsWork(t *testing.T) {
	t.Parallel()
	for columns, work := range map[string]int64{"x": 64, "x, a, b, c, d": 128} {
		db := open(t, withLog("CREATE TABLE t ("+columns+"); CREATE TABLE u (x)"))
		db.at(0, insertRows("t", 1000, "1"))
		db.at(0, "")
		expectPassed := func(which, want int64) {
			t.Helper()
			if at, err := db.conn.log.cursor(which); err != nil || at.key[0].(int64) > want || at.key[0].(int64) < want*9/10 {
				t.Errorf("(%s): cursor %d is at %v (error %v), want row %d", columns, which, at, err, want)
			}
		}
		db.at(clockTick, "")
		expectPassed(fillPlace, db.rules.logLimits.fill/work)
		if interval := db.TickInterval(); interval != time.Second {
			t.Errorf("the fill has a tick every %v", interval)
		}
		now := db.convert(clockTick)
		db.at(now, "INSERT INTO u VALUES (zeroblob(8000))")
		expectPassed(sweepPlace, sweepRatio*8000/work)
		for db.conn.log.owes() { // the agreed time pays for the rest
			now += clockTick
			db.at(now, "")
		}
		if interval := db.TickInterval(); interval != clockTick {
			t.Errorf("a converted database has a tick every %v", interval)
		}
	}
}

func TestRestoreReportsLostRows(t *testing.T) {
	t.Parallel()
	var logged strings.Builder
	rules := withLog("CREATE TABLE t (x)")
	rules.Log = slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelError}))
	db := open(t, rules)
	db.at(0, insertRows("t", 100, "zeroblob(200)"))
	db.convert(0)
	if db.expectRestorable(); logged.Len() > 0 {
		t.Fatalf("a correct snapshot has logged %s", &logged)
	}
	s, err := db.Snapshot()
	must(t, err)
	l := &db.conn.log
	l.start = l.end // as after a fault in drop
	s.(*snapshot).state.log = l.encode()
	restored := open(t, rules)
	must(t, restored.Restore(bytes.NewReader(writeOut(t, s))))
	restored.expectReport("version 0, schema 0, restore")
	restored = restored.restart()
	restored.expectReport("version 0, schema 0, restore")
	must(t, restored.Restore(bytes.NewReader(db.dump())))
	restored.expectReport("version 0, schema 0")
	restored.restart().expectReport("version 0, schema 0")
	if !strings.Contains(logged.String(), "table=t bytes=0 recorded=20800") {
		t.Errorf("Restore has logged %q", &logged)
	}
}

// Rows of varying size move between pages, which leaves copies that secure_delete does not overwrite.
func TestRestoreForReadingLeavesNoDeletedRows(t *testing.T) {
	t.Parallel()
	rules := withLog("CREATE TABLE t (x); CREATE TABLE u (x UNIQUE, y AS (length(x)) STORED CHECK (y > 0))")
	rules.MaxSteps = 1 << 30
	db := open(t, rules)
	db.at(0, "INSERT INTO t VALUES (1)")
	db.convert(0)
	rules.logLimits.step, rules.logLimits.notes = 1<<30, 1<<30 // the log keeps all entries
	for call := range 60 {
		db.at(0, fmt.Sprintf("INSERT INTO %c (rowid, x) "+endless+"SELECT 1000 + 30 * i + %d, (i * 7919 %% 601) || "+
			"iif(i %% 10, 'secret', 'kept') || printf('%%.*c', (i * 37 + %[2]d * 61) %% 200, '.') || %[2]d "+
			"FROM r LIMIT 100", "tu"[call/30], call%30))
	}
	db.at(0, "DELETE FROM t WHERE x GLOB '*secret*'; DELETE FROM u WHERE x GLOB '*secret*'")
	snapshot := db.dump()
	if !bytes.Contains(snapshot, []byte("secret")) {
		t.Fatal("the snapshot has no deleted rows")
	}
	restored := open(t, rules)
	restored.RestoreForReading()
	must(t, restored.Restore(bytes.NewReader(snapshot)))
	restored = restored.restart()
	file, err := os.ReadFile(restored.path)
	must(t, err)
	if n := bytes.Count(file, []byte("secret")); n > 0 || file[atWriteVersion] != readOnlyVersion {
		t.Errorf("the file has %d deleted rows, and the write version %d", n, file[atWriteVersion])
	}
	const rows = "?SELECT rowid, * FROM t\nSELECT rowid, * FROM u"
	want, _ := db.QueryFrom([32]byte{}, []byte(rows))
	restored.expect(string(want), rows)
	restored.dump()
}
