package sweep

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/lab/procs"
)

const (
	// workerVariable is set in a worker's environment. The worker reads scenarios from its standard input, writes
	// outcomes to descriptor 3, and logs to its standard error.
	workerVariable = "PRIME_SWEEP_WORKER"
	// cpuLimit ends a scenario in which a goroutine spins. It is hundreds of times the usual cost.
	cpuLimit = time.Minute
	// stacksHeading separates a failed scenario's log from the stacks of its goroutines.
	stacksHeading = "\n--- goroutines\n"
)

// outcome is the result of a scenario.
type outcome struct {
	Failure string  // empty if it passed
	Reached bool    // the fault was injected; schedules vary, so a point may not occur again
	Points  []point // of a scenario without a fault
	CPU     time.Duration

	scenario scenario
	log      string
}

// worker runs scenarios in a copy of the test binary, which it replaces after each failure.
type worker struct {
	args     []string
	log      *os.File
	process  *procs.Process
	requests *os.File
	replies  *os.File
}

func (w *worker) start() error {
	binary, err := os.Executable()
	stdin, requests, err1 := os.Pipe()
	replies, out, err2 := os.Pipe()
	if err := errors.Join(err, err1, err2); err != nil {
		return err
	}
	defer stdin.Close()
	defer out.Close()
	w.requests, w.replies = requests, replies
	cmd := exec.Command(binary, w.args...)
	// TLS uses X25519 alone. The post-quantum key exchange and P-384 cost more, and test only the standard library.
	cmd.Env = append(os.Environ(), workerVariable+"=1", "GOMAXPROCS=1", "GOGC=300",
		"GODEBUG=tlsmlkem=0,tlsdemote256ecc=0,madvdontneed=0,gcshrinkstackoff=1")
	cmd.Stdin, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = stdin, w.log, w.log, []*os.File{out}
	w.process, err = procs.Spawn(cmd, nil)
	return err
}

func (w *worker) stop() (err error) {
	if w.process != nil {
		err = errors.Join(w.requests.Close(), w.process.Wait(), w.replies.Close())
		w.process = nil
	}
	return err
}

var panicLine = regexp.MustCompile(`(?m)^(panic|fatal error): .*`)

func (w *worker) run(s scenario) outcome {
	o := outcome{scenario: s}
	err := w.log.Truncate(0)
	if err == nil && w.process == nil {
		err = w.start()
	}
	if err == nil {
		err = errors.Join(json.NewEncoder(w.requests).Encode(s), json.NewDecoder(w.replies).Decode(&o))
	}
	var exit error
	if err != nil || o.Failure != "" {
		exit = w.stop()
	}
	log, unread := os.ReadFile(w.log.Name())
	if o.log = string(log); err != nil || unread != nil {
		o.Failure = fmt.Sprintf("the process crashed (%v, %v): %s", errors.Join(err, unread), exit, panicLine.Find(log))
	}
	return o
}

func isWorker() bool { return os.Getenv(workerVariable) != "" }

// serve is the main function of a worker process.
func serve(t *testing.T, applications []Application) {
	requests, replies := json.NewDecoder(os.Stdin), json.NewEncoder(os.NewFile(3, "outcomes"))
	var failing sync.Mutex
	for count := time.Duration(0); ; count++ {
		c, before := &cluster{}, cpuTime()
		if requests.Decode(&c.scenario) != nil {
			return
		}
		c.fatalf = func(format string, args ...any) {
			failing.Lock() // only the first failure is reported
			fmt.Fprint(os.Stderr, stacksHeading, stacks())
			_ = replies.Encode(outcome{Failure: fmt.Sprintf(format, args...), CPU: cpuTime() - before})
			os.Exit(1)
		}
		i := slices.IndexFunc(applications, func(a Application) bool { return a.Name == c.scenario.Application })
		if i < 0 {
			c.fatalf("this test has no application %q", c.scenario.Application)
		}
		c.application, c.operation = applications[i], findOperation(c.scenario.Operation)
		done := make(chan struct{})
		go watch(done, c.fatalf)
		synctest.Test(t, func(*testing.T) {
			// A bubble starts in the year 2000. Time must not go back for caches that outlive a scenario.
			time.Sleep((30*365*24 + count) * time.Hour)
			c.log = newLogger(time.Now())
			c.run()
		})
		close(done)
		c.must(replies.Encode(outcome{Reached: !c.injector.fired.IsZero(), Points: c.injector.points,
			CPU: cpuTime() - before}))
	}
}

func newLogger(begun time.Time) *slog.Logger {
	relative := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey && a.Value.Kind() == slog.KindTime {
			return slog.String("t", fmt.Sprintf("%.4f", a.Value.Time().Sub(begun).Seconds()))
		}
		return a
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{ReplaceAttr: relative}))
}

var (
	bubbleState = regexp.MustCompile(`(?m)^goroutine \d+ \[([^,\]]+).*synctest bubble`)
	lockWaiter  = regexp.MustCompile(`\[sync\.(?:RW)?Mutex.*\n(?:.+\n)*?github.com/\S*/(\S+)\(`)
)

// watch runs outside the bubble, and reports a scenario in which virtual time cannot advance. It judges by the states
// of the goroutines and by CPU time, so a slow machine causes no failure.
func watch(done <-chan struct{}, fatalf func(string, ...any)) {
	begun := cpuTime()
	for last := begun; ; last = cpuTime() {
		select {
		case <-done:
			return
		case <-time.After(300 * time.Millisecond):
		}
		if cpuTime()-begun > cpuLimit {
			fatalf("a goroutine spins: the scenario has used %v of CPU time", cpuLimit)
		}
		if cpuTime()-last > time.Millisecond {
			continue
		}
		dump, stuck, active := stacks(), 0, 0
		for _, match := range bubbleState.FindAllStringSubmatch(dump, -1) {
			switch state := match[1]; {
			case strings.Contains(state, "(durable)"), strings.Contains(state, "nil chan"):
			case strings.HasPrefix(state, "sync."), strings.HasPrefix(state, "chan "), state == "select", state == "IO wait":
				stuck++
			default:
				active++
			}
		}
		if stuck > 0 && active == 0 {
			if match := lockWaiter.FindStringSubmatch(dump); match != nil {
				fatalf("deadlock: %s waits for a mutex whose holder is blocked", match[1])
			}
			fatalf("deadlock: a goroutine waits for an event outside virtual time")
		}
	}
}

func stacks() string {
	b := make([]byte, 8<<20)
	return string(b[:runtime.Stack(b, true)])
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
