// Package years lets real processes live through what years bring to a cluster, in an hour: crashes, lost and late
// disks, new keys, changes of settings, addresses and members, while clients submit and one replica lies all the time.
// After each event all replicas have to be running again, although operators have done only what the manual says. What
// was acknowledged has to be in the stream of each of them once, and prime status has to have told the truth.
package years

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// The settings of make soak. Without a duration, the test tries a few events that every change has to pass.
var (
	duration = os.Getenv("PRIME_YEARS")      // "1h"
	seed     = os.Getenv("PRIME_YEARS_SEED") // "1"
	folder   = os.Getenv("PRIME_YEARS_DIR")  // where the cluster is made, and left; a temporary folder if empty
)

// mostFaults is how many faults end a trial; until then the next event may show others.
const mostFaults = 10

// patience is how long all replicas may take to be running again.
const patience = 3 * time.Minute

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// TestYears is the whole trial: events that a seed draws, for as long as PRIME_YEARS says.
func TestYears(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	if duration == "" {
		t.Skip("only with PRIME_YEARS, the time that it takes: make soak")
	}
	long, err := time.ParseDuration(duration)
	if err != nil {
		t.Fatalf("PRIME_YEARS: %v", err)
	}
	number := uint64(1)
	if seed != "" {
		if number, err = strconv.ParseUint(seed, 10, 64); err != nil {
			t.Fatalf("PRIME_YEARS_SEED: %v", err)
		}
	}
	w := newWorld(t, number)
	defer w.summary()
	for end := w.begun.Add(long); time.Now().Before(end) && w.faults.Load() < mostFaults; {
		w.next()
	}
	w.end()
}

// TestFewEvents is such a trial in short: a crash while operators change a setting, a lost disk, and a liar that is
// cleaned.
func TestFewEvents(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	w := newWorld(t, 1)
	defer w.summary()
	w.suffer(&crash, w.correct()[0], changeMeanwhile)
	w.suffer(&lostDisk, w.correct()[1], nothingMeanwhile)
	w.cleanLiar()
	w.end()
}

// world is a cluster, its clients and its operators.
type world struct {
	t       *testing.T
	program string // the path of prime
	draws   *rand.Rand
	dir     string // of the operators
	begun   time.Time
	stream  *stream
	load    *load
	members members
	liar    *member
	absence int // most updates that a replica may miss
	figures figures
	faults  atomic.Int32
	orders  uint64         // updates of operators
	telling sync.WaitGroup // a liar what it has to do
}

// newWorld starts a cluster of six, one of which lies, and its clients.
func newWorld(t *testing.T, seed uint64) *world {
	t.Helper()
	dir := folder
	if dir == "" {
		dir = t.TempDir()
	}
	var first [32]byte // of the draws: seeds that follow each other have nothing else in common
	binary.LittleEndian.PutUint64(first[:], seed)
	program := proctest.Build(t, proctest.Prime)
	w := &world{t: t, draws: rand.New(rand.NewChaCha8(first)), dir: filepath.Join(dir, "cluster"), begun: time.Now(),
		absence: shortly, program: program}
	w.figures.made()
	w.say("seed %d, in %s", seed, w.dir)
	w.members.said, w.members.wrong = w.say, w.wrong
	t.Cleanup(func() { w.members.killAll(); w.telling.Wait() })
	port := proctest.Ports(w.t, 2*6)
	w.must("init", "--dir", w.dir, "--f", "1", "--k", "1", "--base-port", strconv.Itoa(port))
	for id := 1; id <= 6; id++ {
		name := fmt.Sprint("r", id)
		m := &member{name: name, folder: filepath.Join(w.dir, name), port: port + 2*(id-1)}
		w.join(m)
	}
	w.lie(w.correct()[w.draws.IntN(6)])
	for _, m := range w.members.list() {
		w.start(m)
	}
	w.stream = newStream(w.wrong)
	w.stream.follow(t, &w.members)
	w.members.observe(t, w.stream, &w.figures)
	w.settle()
	w.load = newLoad(w)
	return w
}

// say prints a line for who follows the trial.
func (w *world) say(format string, args ...any) {
	w.t.Helper()
	w.t.Logf("%8s  %s", time.Since(w.begun).Round(100*time.Millisecond), fmt.Sprintf(format, args...))
}

// wrong notes a fault of the product. Any goroutine may.
func (w *world) wrong(format string, args ...any) {
	w.t.Helper()
	w.faults.Add(1)
	w.t.Errorf("%8s  WRONG: %s", time.Since(w.begun).Round(100*time.Millisecond), fmt.Sprintf(format, args...))
}

// until waits for something that has to happen within limit; instead is what there is as long as it has not, and empty
// once it has.
func (w *world) until(limit time.Duration, what string, instead func() string) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	if err := wait.Poll(ctx, func() error {
		if is := instead(); is != "" {
			return errors.New(is)
		}
		return nil
	}); err != nil {
		w.members.tell(w.t)
		w.t.Fatalf("%8s  WRONG: waited %s in vain until %s: %v", time.Since(w.begun).Round(time.Second), limit, what, err)
	}
}

// end stops the clients, and demands that all replicas have all that was acknowledged.
func (w *world) end() {
	w.t.Helper()
	w.load.end()
	w.settle()
	w.until(patience, "all that was acknowledged is in the stream", w.stream.lacks)
}
