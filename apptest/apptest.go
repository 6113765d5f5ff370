package apptest

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
)

// Options describe the workload. Updates or Update must be set. The checker finds only the defects that the workload
// reaches, so include every kind of update, and let several updates refer to the same keys.
type Options struct {
	// Updates are payloads of updates. They are delivered in order, and then repeated in random order.
	Updates []string
	// Update generates more payloads. It must use no other source of randomness than r.
	Update func(r *rand.Rand) []byte
	// Queries are payloads for [app.Querier] or [app.CallerQuerier]. They are also delivered as updates, as a client
	// may do.
	Queries []string
	// Query generates more queries. It must use no other source of randomness than r.
	Query func(r *rand.Rand) []byte
	// Seed determines the records and their batches.
	Seed uint64
	// Count is the number of updates in the stream. The default is 200, and the minimum is len(Updates). A few
	// experiments also use a stream that is ten times as long.
	Count int
	// UpdateBytes is the cluster's limits.update_bytes. The checker makes up payloads of up to this size. The default is
	// that of a new cluster, 64 KiB.
	UpdateBytes int
	// Clients are the public keys that submit the updates. By default the checker makes up four. QueryFrom is
	// called for the first two after each batch, and is compared with Deliver for each update's client.
	Clients [][32]byte
	// RaiseRules begins the stream as in a cluster of release 1.9, and raises [app.Record.Rules] from 8 to the newest
	// protocol version in its second epoch. By default, all records have the newest version.
	RaiseRules bool
	// RealClock runs the application outside a synctest bubble, and omits the experiments with the clock. Set it if
	// instances pass channels or timers to a goroutine that they did not start, such as a package-level worker pool:
	// in a bubble, the Go runtime ends the process for that.
	RealClock bool
	// Timeout is how long one call of the application may take. The default is 10 seconds.
	Timeout time.Duration
}

// Check runs the experiments of [Run], and fails the test if one of them finds a defect. Otherwise it logs the report.
//
// If the test is not parallel and the race detector is off, Check also changes [time.Local] for one experiment. Like
// t.Setenv, it then rules out a later t.Parallel.
func Check[A app.Application](t testing.TB, newApp func(id int, dir string) (A, error), o Options) {
	t.Helper()
	report, err := run(newApp, o, t)
	switch {
	case err != nil:
		t.Fatal(err)
	case report.Defect != nil:
		t.Error(report)
	default:
		t.Log(report)
	}
}

// Run checks an application, and stops at the first defect. The error reports invalid options, or that the first
// instance could not be created.
//
// newApp must return an independent instance each time. id is that of a replica, and dir is a directory for the
// instance's files. An instance that implements [io.Closer] is closed, and its directory is removed.
func Run[A app.Application](newApp func(id int, dir string) (A, error), o Options) (Report, error) {
	return run(newApp, o, nil)
}

func run[A app.Application](newApp func(int, string) (A, error), o Options, t testing.TB) (Report, error) {
	switch {
	case newApp == nil:
		return Report{}, errors.New("apptest: the function that creates the application is nil")
	case len(o.Updates) == 0 && o.Update == nil:
		return Report{}, errors.New("apptest: no updates; set Options.Updates or Options.Update")
	case o.Count < 0 || o.Timeout < 0 || o.UpdateBytes < 0:
		return Report{}, errors.New("apptest: Options.Count, UpdateBytes and Timeout must not be negative")
	}
	for _, key := range o.Clients {
		if key == [32]byte{} {
			return Report{}, errors.New("apptest: Options.Clients has a zero key; use the clients' public keys")
		}
	}
	o.Count, o.Timeout = max(cmp.Or(o.Count, 200), len(o.Updates)), cmp.Or(o.Timeout, 10*time.Second)
	o.UpdateBytes = cmp.Or(o.UpdateBytes, 64<<10)
	root, err := os.MkdirTemp(tempDir(), "apptest")
	if err != nil {
		return Report{}, fmt.Errorf("apptest: %w", err)
	}
	defer os.RemoveAll(root)
	c := &checker{options: o, root: root, fixedZone: whyFixedZone(t)}
	c.newApp = func(id int, dir string) (app.Application, error) { return newApp(id, dir) }
	if o.RealClock {
		c.realClock = "Options.RealClock is set"
	}
	report, err := c.check()
	report.Seed, report.Command = o.Seed, command(t)
	return report, err
}

// tempDir returns the parent of the instances' directories.
var tempDir = os.TempDir

// underRace reports whether the race detector is on.
var underRace bool

// whyFixedZone returns the reason why time.Local, which the whole process shares, must not be changed, or "".
func whyFixedZone(t testing.TB) (reason string) {
	if t == nil || underRace {
		return "only Check changes it, and not under the race detector"
	}
	defer func() {
		if recover() != nil {
			reason = "the test is parallel"
		}
	}()
	t.Setenv("PRIME_APPTEST", "1") // panics if other tests may be running
	return ""
}

// command returns the go test command that runs the calling test, or "" outside a test.
func command(t testing.TB) string {
	callers := make([]uintptr, 256)
	frames := runtime.CallersFrames(callers[:runtime.Callers(1, callers)])
	var pkg, name string
	for more := true; more; {
		var frame runtime.Frame
		if frame, more = frames.Next(); strings.HasPrefix(frame.Function, "testing.") {
			break
		}
		slash := strings.LastIndex(frame.Function, "/") + 1
		last, function, _ := strings.Cut(frame.Function[slash:], ".")
		pkg = frame.Function[:slash] + strings.TrimSuffix(last, "_test")
		name, _, _ = strings.Cut(function, ".")
	}
	if t != nil {
		name = t.Name()
	} else if !strings.HasPrefix(name, "Test") && !strings.HasPrefix(name, "Example") {
		return ""
	}
	if unescaped, err := url.PathUnescape(pkg); err == nil {
		pkg = unescaped
	}
	if pkg == "main" || pkg == "command-line-arguments" {
		pkg = "."
	}
	pattern := "^" + strings.ReplaceAll(regexp.QuoteMeta(name), "/", "$/^") + "$"
	return fmt.Sprintf("go test -run '%s' %s", strings.ReplaceAll(pattern, "'", `'\''`), pkg)
}
