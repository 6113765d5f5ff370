package sqlite

import (
	"bytes"
	"log/slog"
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
