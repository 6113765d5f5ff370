package apptest_test

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// seed returns the seed of the tables, which PRIME_APPTEST_SEED can change.
func seed(t *testing.T) uint64 {
	n, err := strconv.ParseUint(cmp.Or(os.Getenv("PRIME_APPTEST_SEED"), "0"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

type correct struct {
	name       string
	newApp     factory
	notChecked string // part of a line that the report must have
}

func simple() []correct {
	return []correct{
		{"store", vary(func(*variant) {}), "host name"},
		{"no snapshots", bare(func() app.Func { return newStore().execute }), "no app.Snapshotter"},
		{"agreed time", appending(func(_ *variant, r app.Record) any { return time.Unix(0, r.Time).UTC() }), ""},
		{"echo", bare(func() app.Func { return func(r app.Record) []byte { return r.Payload } }), "no app.Querier"},
	}
}

func demanding() []correct {
	return []correct{
		{"reused buffers", vary(func(v *variant) {
			var arena []byte
			var results [][]byte
			v.deliver = func(batch []app.Record) [][]byte {
				arena, results = arena[:0], results[:0]
				for _, result := range v.store.Deliver(batch) {
					arena = append(arena, result...)
					results = append(results, arena[len(arena)-len(result):])
				}
				clear(batch)
				return results
			}
		}), ""},
		{"snapshots sometimes", vary(func(v *variant) {
			calls := 0
			v.snapshot = func() (app.Snapshot, error) {
				if calls++; calls%3 == 2 {
					return nil, app.ErrNoSnapshot
				}
				return v.store.Snapshot()
			}
		}), ""},
		{"snapshots never", vary(func(v *variant) {
			v.snapshot = func() (app.Snapshot, error) { return nil, app.ErrNoSnapshot }
		}), "always returned app.ErrNoSnapshot"},
		{"snapshot holds a lock", vary(func(v *variant) {
			var mu sync.Mutex
			v.deliver = func(batch []app.Record) [][]byte { mu.Lock(); defer mu.Unlock(); return v.store.Deliver(batch) }
			v.snapshot = func() (app.Snapshot, error) {
				mu.Lock()
				return lazy{func(to io.Writer) error { return json.NewEncoder(to).Encode(v.store) }, mu.Unlock}, nil
			}
		}), "blocks until a snapshot is released"},
		{"worker with a ticker", vary(withWorker), "timers make them too slow"},
		{"goroutine that waits for I/O", vary(withPipe), "waits for I/O"},
		{"versions", newVersioned(versioned{}), ""},
		{"late snapshots", newVersioned(versioned{since: 2}), ""},
		{"dropped version", newVersioned(versioned{oldest: 1}), "versions before 1"},
		{"pages", newPaged(paged{}), ""},
		{"stored digests", newPaged(paged{digest: app.PageDigest}), ""},
		{"app.Pages", func(int, string) (app.Application, error) { return new(tally), nil }, ""},
		{"database", newDatabase(""), "crash inside Apply"},
	}
}

func withWorker(v *variant) {
	batches, results, stop := make(chan []app.Record), make(chan [][]byte), make(chan struct{})
	go func() {
		for ticks := time.Tick(time.Second); ; {
			select {
			case batch := <-batches:
				results <- v.store.Deliver(batch)
			case <-ticks:
			case <-stop:
				<-make(chan struct{})
			}
		}
	}()
	v.deliver = func(batch []app.Record) [][]byte { batches <- batch; return <-results }
	v.close = func() error { close(stop); return nil }
}

func withPipe(v *variant) {
	r, w, err := os.Pipe()
	if err != nil {
		panic(err)
	}
	go func() { _, _ = io.Copy(io.Discard, r) }()
	v.close = func() error { return errors.Join(w.Close(), r.Close()) }
}

// TestCorrect: correct applications pass, and the report says what could not be checked.
func TestCorrect(t *testing.T) {
	all := slices.Concat(simple(), demanding(), services(), viewers())
	if testing.Short() {
		all = all[:1]
	}
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			options := workload
			options.Seed = seed(t)
			report, err := apptest.Run(c.newApp, options)
			if err != nil || report.Defect != nil {
				t.Fatalf("error %v and:\n%s", err, report)
			}
			if !strings.Contains(strings.Join(report.NotChecked, "\n"), c.notChecked) {
				t.Errorf("want %q in:\n%s", c.notChecked, report)
			}
		})
	}
}

// recorder is a test that keeps its errors.
type recorder struct {
	testing.TB
	errors string
}

func (r *recorder) Error(args ...any) { r.errors += fmt.Sprint(args...) }

// TestReport: Check fails the test with the first record, a minimal input and the command that repeats the check.
func TestReport(t *testing.T) {
	t.Parallel()
	newApp := appending(func(v *variant, r app.Record) any {
		if string(r.Payload) == "del b" && v.Data["a"] != "" {
			return time.Now().Year()
		}
		return nil
	})
	options := apptest.Options{Seed: 7, Updates: []string{"del b", "put c 1", "put a 1", "put d 1", "del b", "del a"}}
	report, err := apptest.Run(newApp, options)
	if err != nil || report.Defect == nil {
		t.Fatal(report, err)
	}
	d := report.Defect
	shrunk := slices.Concat(d.Input...)
	if len(shrunk) != 2 || string(shrunk[0].Payload) != "put a 1" || string(shrunk[1].Payload) != "del b" ||
		!strings.Contains(d.What, `"del b", the result is "5  2041" instead of "5  2030"`) ||
		string(d.Record.Payload) != "del b" {
		t.Error(report)
	}
	if want := "go test -run '^TestReport$' github.com/primebft/prime/apptest"; report.Command != want {
		t.Errorf("the command is %q, want %q", report.Command, want)
	}
	t.Run("a+b", func(t *testing.T) {
		r := &recorder{TB: t}
		apptest.Check(r, newApp, options)
		for _, want := range []string{"likely cause: wall clock", "Options.Seed = 7", `-run '^TestReport$/^a\+b$' github`} {
			if !strings.Contains(r.errors, want) {
				t.Errorf("want %q in:\n%s", want, r.errors)
			}
		}
	})
}

// TestPanicIsLocated: the report names the record within its batch, and the line of the application.
func TestPanicIsLocated(t *testing.T) {
	t.Parallel()
	report, err := apptest.Run(appending(func(v *variant, _ app.Record) any { return 6 / len(v.Data) }),
		apptest.Options{Updates: []string{"put a 1", "del a", "put b 1", "put c 1"}})
	if d := report.Defect; err != nil || d == nil || d.Cause != apptest.Panic || string(d.Record.Payload) != "del a" ||
		!strings.Contains(d.Stack, "apptest_test.go:") {
		t.Error(report, err)
	}
}

func TestTimeZone(t *testing.T) {
	r, local := &recorder{TB: t}, time.Local
	apptest.Check(r, appending(func(_ *variant, r app.Record) any { return time.Unix(0, r.Time).Hour() }), workload)
	if found := strings.Contains(r.errors, string(apptest.TimeZone)); found == apptest.UnderRace() || time.Local != local {
		t.Errorf("local time zone %v, errors:\n%s", time.Local, r.errors)
	}
}

func TestHang(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a timeout")
	}
	t.Parallel()
	options := workload
	options.Timeout = 2 * time.Second
	release := make(chan struct{})
	defer close(release)
	report, err := apptest.Run(appending(func(*variant, app.Record) any { return <-release }), options)
	if err != nil || report.Defect == nil || report.Defect.Cause != apptest.Hang {
		t.Error(report, err)
	}
}

// A snapshot that loses only payloads which the checker has made up is a defect, because any client can send them.
func TestFoundDefectFailsTheCheck(t *testing.T) {
	t.Parallel()
	newApp := vary(func(v *variant) {
		v.deliver = app.Func(func(r app.Record) []byte { v.Data[string(r.Payload)] = "1"; return nil }).Deliver
		v.query = func([]byte) ([]byte, bool) { return nil, false }
	})
	report, err := apptest.Run(newApp, apptest.Options{Updates: []string{"a"}, Count: 10})
	if err != nil || report.Defect == nil || report.Defect.Cause != apptest.SnapshotIncomplete {
		t.Fatal(report, err)
	}
}

// TestInstances: instances get empty directories and valid streams, and are closed and removed, also after a panic.
func TestInstances(t *testing.T) {
	t.Parallel()
	open, dirs, client := 0, map[string]bool{}, [32]byte{7}
	newApp := vary(func(v *variant) {
		open++
		dirs[v.dir] = true
		if err := os.Mkdir(filepath.Join(v.dir, "data"), 0o700); err != nil {
			t.Error(err)
		}
		v.close = func() error { open--; return nil }
		var last app.Record
		v.restore = func(from io.Reader) error { last = app.Record{}; return v.store.Restore(from) }
		v.deliver = func(batch []app.Record) [][]byte {
			for _, r := range batch {
				next := app.Position{Ordinal: last.Ordinal, Index: last.Index + 1}
				if last.Index == last.Total {
					next = app.Position{Ordinal: last.Ordinal + 1, Index: 1}
				}
				if last.Ordinal > 0 && (r.Position() != next || r.Time < last.Time || r.Epoch-last.Epoch > 1) ||
					r.NoOp() && r.Total != 1 || r.Update() && r.Client != client {
					t.Errorf("record %+v follows %+v", r, last)
				}
				if last = r; r.Update() && len(r.Payload) == 0 {
					panic("empty")
				}
			}
			if last.Index != last.Total {
				t.Errorf("a batch ends with %+v", last)
			}
			return v.store.Deliver(batch)
		}
	})
	options := workload
	options.Clients = [][32]byte{client}
	if report, err := apptest.Run(newApp, options); err != nil || report.Defect == nil || open != 0 {
		t.Errorf("%d instances are open; error %v and:\n%s", open, err, report)
	}
	for dir := range dirs {
		if _, err := os.Stat(dir); err == nil {
			t.Errorf("%s was not removed", dir)
		}
	}
}

// TestRealClock: with that option, an application may use a goroutine that all instances share.
func TestRealClock(t *testing.T) {
	t.Parallel()
	requests := make(chan chan int)
	defer close(requests)
	go func() {
		for reply := range requests {
			reply <- 1
		}
	}()
	options := workload
	options.RealClock = true
	apptest.Check(t, appending(func(*variant, app.Record) any {
		reply := make(chan int)
		requests <- reply
		return <-reply
	}), options)
}

// TestClockWithLessControl: the wall clock is also named if the checker cannot advance it, or cannot set it at all.
func TestClockWithLessControl(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the watchdog")
	}
	t.Parallel()
	for _, realClock := range []bool{false, true} {
		options := workload
		options.RealClock = realClock
		report, err := apptest.Run(vary(func(v *variant) {
			withPipe(v)
			v.hook = func(app.Record, string) string { return fmt.Sprintf("%020d", time.Since(started)) }
		}), options)
		if err != nil || report.Defect == nil || report.Defect.Cause != apptest.WallClock {
			t.Error(report, err)
		}
	}
}

var started = time.Now()

func TestInvalidArguments(t *testing.T) {
	t.Parallel()
	good, updates := vary(func(*variant) {}), []string{"a"}
	for want, c := range map[string]struct {
		newApp  factory
		options apptest.Options
	}{
		"is nil":       {nil, workload},
		"no updates":   {good, apptest.Options{}},
		"negative":     {good, apptest.Options{Updates: updates, Count: -1}},
		"zero key":     {good, apptest.Options{Updates: updates, Clients: make([][32]byte, 1)}},
		"no licence":   {func(int, string) (app.Application, error) { return nil, errors.New("no licence") }, workload},
		"returned nil": {func(int, string) (app.Application, error) { return nil, nil }, workload},
	} {
		if _, err := apptest.Run(c.newApp, c.options); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
