package sqlite

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	lib "modernc.org/sqlite/lib"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

func (r replica) view() app.View {
	r.t.Helper()
	v, err := r.View()
	must(r.t, err)
	return v
}

func expectOn(t testing.TB, v app.View, want, query string) {
	t.Helper()
	got, ok, err := v.QueryFrom(t.Context(), [32]byte{2}, []byte(query))
	if string(got) != want || !ok || err != nil {
		t.Errorf("%q on a view: got %q, %v and the error %v, want %q", query, got, ok, err, want)
	}
}

const endlessQuery = "WITH RECURSIVE c(n) AS (SELECT 1 UNION ALL SELECT n+1 FROM c) SELECT max(n) FROM c"

// stalling returns rules whose query "!" reports its start, and then runs f without a limit on its steps.
func stalling(started chan<- struct{}, f func(*Tx) error) Rules {
	rules := script("CREATE TABLE t (x)")
	rules.MaxSteps = maxMaxSteps
	rules.Query = func(tx *Tx, client [32]byte, payload []byte) ([]byte, bool, error) {
		if string(payload) != "!" {
			return script().Query(tx, client, payload)
		}
		started <- struct{}{}
		return []byte("an answer"), true, f(tx)
	}
	return rules
}

func runEndless(tx *Tx) error {
	_, _ = tx.Exec(endlessQuery) // the call must fail even so
	return nil
}

// stall starts the query "!", and returns the channel of its error.
func stall(ctx context.Context, v app.View, started <-chan struct{}) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, _, err := v.QueryFrom(ctx, [32]byte{}, []byte("!"))
		done <- err
	}()
	<-started
	return done
}

func TestViewKeepsItsRowsSchemaAndTime(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x)", "ALTER TABLE t ADD y DEFAULT 7"))
	apply := func(second int64, sql string) {
		batch := updates(sql)
		batch[0].Time = second * int64(time.Second)
		_, err := db.Apply(batch, nil)
		must(t, err)
	}
	noView := func() {
		t.Helper()
		if _, err := db.View(); !errors.Is(err, app.ErrNoView) {
			t.Errorf("before a migration, View returned the error %v", err)
		}
	}
	const query = "?SELECT *, unixepoch() FROM t"
	noView()
	apply(10, "INSERT INTO t VALUES (1)")
	old, used := db.view(), db.view()
	expectOn(t, used, "1,10", query)
	must(t, db.Version(1, 0))
	noView()
	apply(20, "UPDATE t SET x = 2")
	used.Release() // its connection has a statement for the old schema
	expectOn(t, db.view(), "2,7,20", query)
	expectOn(t, old, "1,10", query)
	if _, ok, err := old.QueryFrom(t.Context(), [32]byte{}, []byte("no query")); ok || err != nil {
		t.Errorf("an update on a view: got %v and the error %v", ok, err)
	}
}

func TestViewsAreOffered(t *testing.T) {
	t.Parallel()
	rules := script("")
	db := open(t, rules)
	rules.SerialQueries = true
	serial := open(t, rules)
	if !db.OffersViews(db.DB) || db.OffersViews(db) || serial.OffersViews(serial.DB) {
		t.Error("views must be offered by default, and neither to a wrapper nor with SerialQueries")
	}
}

func TestViewBudget(t *testing.T) {
	t.Parallel()
	for maxSteps, want := range map[int64][2]string{
		0: {"50000000", "250000000"}, 1000: {"1000", "250000000"}, 1e9: {"1000000000", "1000000000"},
	} {
		rules := script("")
		rules.MaxSteps = maxSteps
		db := open(t, rules)
		db.do("SELECT 1")
		if got, _ := db.QueryFrom([32]byte{}, []byte("?steps")); string(got) != want[0] {
			t.Errorf("with MaxSteps %d and no views, a query has %s steps, want %s", maxSteps, got, want[0])
		}
		expectOn(t, db.view(), want[1], "?steps")
	}
}

func TestQueryLeavesDiskSpace(t *testing.T) {
	if testing.Short() {
		t.Skip("sorts 18 MB")
	}
	t.Parallel()
	rules := script("CREATE TABLE t (x); INSERT INTO t " + endless + "SELECT printf('%020000d', i) FROM r LIMIT 900")
	rules.MaxSteps = 50_000_000 // so that an update uses files, too
	db := open(t, rules)
	db.do("SELECT 1")
	dir, free := filepath.Dir(db.path), new(uint64)
	defer vfs.Mount(dir, smallDisk{vfs.For(dir), free})()
	for _, sql := range []string{
		"SELECT count(*) FROM (SELECT 1 FROM t GROUP BY x)",                        // a sort
		"SELECT count(DISTINCT x) + 600 FROM (SELECT x FROM t WHERE rowid <= 300)", // a transient index
	} {
		*free = 1 << 30
		v := db.view()
		expectOn(t, v, "900", "?"+sql)
		*free = 65 << 20
		if got, _, err := v.QueryFrom(t.Context(), [32]byte{}, []byte("?"+sql)); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s on a view: got %q and the error %v", sql, got, err)
		}
		v.Release()
		got, ok := db.QueryFrom([32]byte{}, []byte("?"+sql))
		if _, err := db.Position(); ok || !errors.Is(err, syscall.ENOSPC) { // the replica then gives no answer
			t.Errorf("%s as a serial query: got %q, and the error %v from Position", sql, got, err)
		}
		_, err := db.Position()
		must(t, err)
		db.expect("900 | 900", sql, "?"+sql) // an ordered result does not depend on the disk
	}
}

func TestQuotaFailsOnlyTheQuery(t *testing.T) {
	t.Parallel()
	for errno, stops := range map[syscall.Errno]bool{syscall.EDQUOT: false, syscall.EIO: true} {
		db := open(t, script(""))
		err := db.readFailed(&sqlError{code: lib.SQLITE_IOERR, cause: errno})
		if !errors.Is(err, errno) || (db.failed() != nil) != stops {
			t.Errorf("after %q, the database has the fault %v", errno, db.failed())
		}
	}
}

// However the function reacts to an interruption, that is neither an answer nor a fault of the database.
func TestViewInterruptionIsNoAnswer(t *testing.T) {
	t.Parallel()
	for reaction, f := range map[string]func(*Tx) error{
		"ignores it": runEndless,
		"panics": func(tx *Tx) error {
			_, err := tx.Exec(endlessQuery)
			panic(err)
		},
		"runs short statements": func(tx *Tx) (err error) {
			for err == nil {
				_, err = tx.Exec("SELECT 1")
			}
			return Reject(nil)
		},
	} {
		for _, cause := range []string{"context", "Clear", "Close"} {
			t.Run(reaction+"/"+cause, func(t *testing.T) {
				started := make(chan struct{})
				db := open(t, stalling(started, f))
				db.do("INSERT INTO t VALUES (1)")
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				v, free := db.view(), db.view()
				done := stall(ctx, v, started)
				db.expect("2", "INSERT INTO t VALUES (2) RETURNING x")
				want, rows := errViewEnded, "0"
				switch cause {
				case "context":
					cancel()
					want, rows = context.Canceled, "2"
				case "Clear":
					must(t, db.Clear())
				case "Close":
					db, rows = db.restart(), "2"
				}
				if err := <-done; !errors.Is(err, want) {
					t.Errorf("got the error %v, want %v", err, want)
				}
				_, _, err := free.QueryFrom(t.Context(), [32]byte{}, []byte("?SELECT 1"))
				if (err == nil) != (cause == "context") {
					t.Errorf("another view returned the error %v", err)
				}
				v.Release()
				free.Release()
				db.do("SELECT 1")
				expectOn(t, db.view(), rows, "?SELECT count(*) FROM t")
			})
		}
	}
}

func TestViewSurvivesPanic(t *testing.T) {
	t.Parallel()
	db := open(t, stalling(make(chan struct{}, 1), func(*Tx) error { panic("of the function") }))
	db.do("INSERT INTO t VALUES (1)")
	v := db.view()
	defer func() {
		if p := recover(); p != "a value of type string" {
			t.Errorf("got the panic %v", p)
		}
		expectOn(t, v, "1", "?SELECT x FROM t")
	}()
	_, _, _ = v.QueryFrom(t.Context(), [32]byte{}, []byte("!"))
}

// Each view sees the transfers before it completely, and no later one, while other views and updates run.
func TestViewsRunBesideUpdates(t *testing.T) {
	t.Parallel()
	db := open(t, script("CREATE TABLE t (x, pad); INSERT INTO t VALUES (0, ''), (0, '')"))
	db.maxWAL = 64
	var queries sync.WaitGroup
	for n := 1; n <= 100; n++ {
		db.do(fmt.Sprintf("UPDATE t SET x = x + 3 - 2*rowid, pad = zeroblob(%d)", 100*n))
		v, err := db.View()
		if errors.Is(err, app.ErrViewLater) {
			continue
		}
		must(t, err)
		queries.Go(func() {
			defer v.Release()
			got, _, err := v.QueryFrom(t.Context(), [32]byte{}, []byte("?SELECT x FROM t"))
			if want := fmt.Sprintf("%d;-%[1]d", n); string(got) != want && !errors.Is(err, errViewEnded) {
				t.Errorf("got %q and the error %v, want %q", got, err, want)
			}
		})
	}
	queries.Wait()
}

func TestViewsKeepFewConnections(t *testing.T) {
	t.Parallel()
	db := open(t, script(""))
	db.do("SELECT 1")
	var views []app.View
	for range 2 * maxIdleReaders {
		views = append(views, db.view())
	}
	for _, v := range views {
		v.Release()
	}
	if len(db.views.idle) != maxIdleReaders {
		t.Errorf("%d connections are idle, want %d", len(db.views.idle), maxIdleReaders)
	}
}

// drainedDB has a drain after every 200 pages, which is about four calls of grow.
type drainedDB struct{ replica }

func openDrained(t *testing.T, rules Rules) drainedDB {
	db := open(t, rules)
	db.maxWAL = 800
	db.do("SELECT 1")
	return drainedDB{db}
}

func (db drainedDB) grow() {
	db.do(manyRows + "200")
	vtime.Elapse(time.Millisecond) // for a copy
}

// viewSoon retries as a replica does.
func (db drainedDB) viewSoon() app.View {
	db.t.Helper()
	for range 3 {
		v, err := db.View()
		if !errors.Is(err, app.ErrViewLater) {
			must(db.t, err)
			return v
		}
		vtime.Elapse(10 * time.Millisecond)
	}
	db.t.Fatal("views have been refused for 30 ms")
	return nil
}

func (db drainedDB) blamesReader() bool {
	return slices.ContainsFunc(db.Report().Warnings, func(w app.Warning) bool { return w.Kind == "reader" })
}

func TestOverlappingViewsLetTheWALRestart(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		db := openDrained(t, script("CREATE TABLE t (x)"))
		previous := db.viewSoon()
		for range 40 {
			db.grow()
			next := db.viewSoon()
			previous.Release()
			previous = next
			if db.conn.walPages > db.maxWAL/2 || db.blamesReader() {
				t.Fatalf("the WAL has %d pages, and the warnings are %v", db.conn.walPages, db.Report().Warnings)
			}
		}
	})
}

// A long query delays the restart of the WAL only up to the limit, and other queries are answered meanwhile.
func TestLongViewEndsAtTheLimitOfTheWAL(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		started := make(chan struct{})
		db := openDrained(t, stalling(started, func(tx *Tx) (err error) {
			for err == nil {
				<-time.After(time.Millisecond)
				_, err = tx.Exec("SELECT 1")
			}
			return err
		}))
		done := stall(t.Context(), db.view(), started)
		var largest int32
		for len(done) == 0 && largest < 2*db.maxWAL {
			db.grow()
			largest = max(largest, db.conn.walPages)
			db.viewSoon().Release()
		}
		if largest < db.maxWAL || largest > db.maxWAL+150 || db.blamesReader() {
			t.Fatalf("the WAL reached %d pages, and the warnings are %v", largest, db.Report().Warnings)
		}
		if db.do("SELECT 1"); !errors.Is(<-done, errViewEnded) || db.conn.walPages > 10 {
			t.Errorf("the WAL still has %d pages, or the query was answered", db.conn.walPages)
		}
	})
}

// No drain can succeed while something else holds the WAL. That must not stop queries.
func TestViewsContinueWhileTheWALIsHeld(t *testing.T) {
	for holder, blamed := range map[string]bool{"snapshot": false, "shell": true} {
		t.Run(holder, func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
				var log bytes.Buffer
				db := openDrained(t, logging(script("CREATE TABLE t (x)"), &log))
				var release func()
				if holder == "snapshot" {
					s, err := db.Snapshot()
					must(t, err)
					release = s.Release
				} else {
					shell, err := connect(db.path, nil)
					must(t, err)
					must(t, shell.script("BEGIN", "SELECT * FROM prime_state"))
					release = shell.close
				}
				for n := 1; n <= 30; n++ {
					db.grow()
					v := db.viewSoon()
					expectOn(t, v, fmt.Sprint(200*n), "?SELECT count(*) FROM t")
					v.Release()
				}
				if db.blamesReader() != blamed || strings.Contains(log.String(), "WAL grow") != blamed {
					t.Errorf("got the warnings %v, and the log:\n%s", db.Report().Warnings, &log)
				}
				release()
				db.grow()
				vtime.Elapse(3 * time.Second)
				if db.do("SELECT 1"); db.conn.walPages > 100 || db.blamesReader() {
					t.Errorf("the WAL has %d pages, and the warnings are %v", db.conn.walPages, db.Report().Warnings)
				}
			})
		})
	}
}

func TestViewThatIgnoresTheDrainPausesOthersBriefly(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		started, resume := make(chan struct{}), make(chan struct{})
		db := openDrained(t, stalling(started, func(*Tx) error { <-resume; return nil }))
		defer close(resume)
		stall(t.Context(), db.view(), started)
		for range 30 {
			db.grow()
		}
		if _, err := db.View(); !errors.Is(err, app.ErrViewLater) {
			t.Errorf("during the drain, View returned the error %v", err)
		}
		vtime.Elapse(drainPatience)
		db.view().Release()
	})
}

func logging(rules Rules, to *bytes.Buffer) Rules {
	rules.Log = slog.New(slog.NewTextHandler(to, nil))
	return rules
}
