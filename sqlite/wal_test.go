package sqlite

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
)

func TestOutsideReaderCannotFillTheDiskSilently(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		var log bytes.Buffer
		rules := script("CREATE TABLE t (x)")
		rules.Log = slog.New(slog.NewTextHandler(&log, nil))
		db := open(t, rules)
		db.maxWAL = 128
		warned := func() bool {
			return slices.ContainsFunc(db.Report().Warnings, func(w app.Warning) bool { return w.Kind == "reader" })
		}
		for range 10 {
			db.do(manyRows + "200") // about 50 pages
			db.copier.wait()
		}
		if warned() {
			t.Error("there is a warning without a reader")
		}
		reader, err := connect(db.path, nil)
		must(t, err)
		must(t, reader.script("BEGIN", "SELECT * FROM prime_state"))
		for range 20 {
			db.do(manyRows + "200")
			db.copier.wait()
		}
		if n := strings.Count(log.String(), "lets the database's WAL grow"); !warned() || n < 2 || n > 4 {
			t.Errorf("got the warnings %v, and the log:\n%s", db.Report().Warnings, &log)
		}

		// The WAL is far above its limit, but waiting for a snapshot would not shrink it.
		vtime.Elapse(2*time.Second + time.Millisecond)
		s, err := db.Snapshot()
		must(t, err)
		db.do(manyRows + "200")
		s.Release()

		reader.close()
		vtime.Elapse(3 * time.Second)
		if warned() || !strings.Contains(log.String(), "has ended") {
			t.Errorf("an idle database has kept the warning:\n%s", &log)
		}
		if db.do("INSERT INTO t VALUES (1)"); db.conn.walPages > 10 {
			t.Errorf("the WAL still has %d pages", db.conn.walPages)
		}
	})
}

// Updates would wait for one large sync, and for one large truncation.
//
//make:test-long
func TestLargeWALIsSyncedAndTruncatedInSteps(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		db := open(t, script("CREATE TABLE t (x)"))
		size := func() int64 {
			info, err := os.Stat(db.path + "-wal")
			must(t, err)
			return info.Size()
		}
		const batches, rows = 600, 200 // about 128 MiB
		s, err := db.Snapshot()
		must(t, err)
		for range batches {
			db.do(fmt.Sprint(manyRows, rows))
		}
		vtime.Elapse(3 * flushInterval)
		if f := db.wal.flusher; f == nil || f.done.ended() || size() < keptWALBytes+3*shrinkBytes {
			t.Fatalf("a WAL of %d bytes is not being synced: %v", size(), db.failed())
		}
		s.Release()
		for commits := 0; size() > keptWALBytes; commits++ {
			before := size()
			db.do("UPDATE t SET x = x || 'a' WHERE rowid = 1")
			if before-size() > shrinkBytes || commits > 20 {
				t.Fatalf("commit %d took the WAL from %d to %d bytes", commits, before, size())
			}
		}
		if db.wal.flusher != nil {
			t.Error("a small WAL is still being synced")
		}
		got, err := db.conn.rows("SELECT count(*) FROM t")
		must(t, err)
		if got[0][0] != int64(batches*rows) {
			t.Errorf("the table has %d of %d rows", got[0][0], batches*rows)
		}
	})
}
