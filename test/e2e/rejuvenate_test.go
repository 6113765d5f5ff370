package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// cleaning is an operator's command for prime rejuvenate: it stops the replica, leaves nothing in its folder
// but its identity, and starts it again, with a program of its own if there is one.
const cleaning = `PRIME='%s'
set -e
program=$PRIME_DIR.prime
[ -e "$program" ] || program=$PRIME
kill "$(cat "$PRIME_DIR/lock")"
until "$PRIME" recover --dir "$PRIME_DIR" --why "its turn"; do sleep 0.1; done
mkdir "$PRIME_DIR.new"
cp -p "$PRIME_DIR/cluster.toml" "$PRIME_DIR/node.toml" "$PRIME_DIR/replica.key" "$PRIME_DIR.new"
rm -r "$PRIME_DIR"
mv "$PRIME_DIR.new" "$PRIME_DIR"
"$program" run --dir "$PRIME_DIR" >"$PRIME_DIR/log" 2>&1 </dev/null &
`

// TestRejuvenation: prime rejuvenate cleans all replicas of a small cluster, one after the other, while clients
// submit.
func TestRejuvenation(t *testing.T) {
	t.Parallel()
	rejuvenate(t, newCluster(t, "--f", "0", "--k", "1"), 1, 3)
}

// TestWholeCycle is the same with a compromised replica, and a new program for each.
//
//make:rejuvenation
func TestWholeCycle(t *testing.T) {
	if !every {
		t.Skip("only with PRIME_EVERY_RENEWAL: it builds a program for each of six replicas")
	}
	c := newCluster(t, "--k", "1")
	c.variants()
	c.compromise(2, "delay+false-measures+selective") // the last one to be cleaned
	rejuvenate(t, c, 1, 3)
}

// variants makes a program for each replica, which it gets when it is cleaned.
func (c *cluster) variants() {
	c.t.Helper()
	seeds := map[uint64]bool{}
	for _, id := range c.IDs {
		r := proctest.RunWithin(c.t, 10*time.Minute, command(c.t, "variant", "--source", filepath.Join("..", ".."),
			"--compare", c.Program, "--out", c.DirOf(id)+".prime", "--json"))
		v := proctest.Decode[struct{ Seed uint64 }](c.t, r.Must())
		if v.Seed == 0 || seeds[v.Seed] {
			c.t.Fatal(r)
		}
		seeds[v.Seed] = true
	}
}

// compromise starts a replica that misbehaves until it is cleaned.
func (c *cluster) compromise(id int, how string) {
	c.t.Helper()
	c.Spawn(id, "--puppet")
	fmt.Fprintf(c.Procs[id].Stdin, "1 attack %d %s\n", id, how)
	c.Procs[id].WaitText(`"number":1`)
	if strings.Contains(c.Procs[id].Output(), `"problem"`) {
		c.t.Fatal(c.Procs[id].Output())
	}
}

// rejuvenate cleans all replicas of a cluster, of which one may run already. The stream is read at two of them.
func rejuvenate(t *testing.T, c *cluster, first, second int) {
	t.Helper()
	c.Start(slices.DeleteFunc(slices.Clone(c.IDs), func(id int) bool { return c.Procs[id] != nil })...)
	warnings := c.round(fmt.Sprintf(cleaning, program(t, "prime")), c.IDs, first, second)
	if strings.Count(warnings, keyFileWarning) != 1 {
		t.Errorf("want one warning about key files:\n%s", warnings)
	}
}

const keyFileWarning = "warning: the identity key is in a file at r1 r2 r3"

// round rejuvenates the replicas in the given directories under load, and returns the scheduler's standard error.
func (c *cluster) round(script string, all []int, first, second int) string {
	t, epoch := c.t, c.status(first).Epoch
	t.Helper()
	t.Cleanup(c.endAll)
	seen := c.follow(first, second)
	load := submitAll(t, c, 4)
	r := proctest.RunWithin(t, 20*time.Minute,
		command(t, "rejuvenate", "--dir", c.Dir, "--once", "--json", "--command", script))
	events := r.Must()
	acknowledged := load.end()
	load.report(events, len(all))
	c.WaitEpoch(epoch+uint32(len(all)), all...)
	c.agree(uint64(len(acknowledged)), all...)
	seen.demand(acknowledged)
	return r.Err
}

// follower reads the stream of a cluster while its replicas come and go.
type follower struct {
	t       *testing.T
	c       *cluster
	stop    context.CancelFunc
	running sync.WaitGroup

	mu    sync.Mutex
	times map[string]int // payloads of clients, and how often they are in the stream
	last  [2]uint64      // ordinal and index of the newest record
}

// follow begins to read, at the replicas in this order: at the next one when the last has stopped.
func (c *cluster) follow(replicas ...int) *follower {
	ctx, stop := context.WithCancel(context.Background())
	f := &follower{t: c.t, c: c, stop: stop, times: map[string]int{}}
	c.t.Cleanup(func() { stop(); f.running.Wait() })
	f.running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			f.watch(ctx, replicas[i%len(replicas)])
		}
	})
	return f
}

// watch reads the stream of a replica until that stops.
func (f *follower) watch(ctx context.Context, replica int) {
	watch := exec.CommandContext(ctx, program(f.t, "prime"), "watch", "--dir", f.c.DirOf(replica),
		"--from", strconv.FormatUint(max(f.last[0], 1), 10))
	out, err := watch.StdoutPipe()
	if err = errors.Join(err, watch.Start()); err != nil {
		f.t.Error(err)
		return
	}
	for lines := bufio.NewScanner(out); lines.Scan(); {
		var epoch, ordinal, index uint64
		if _, err := fmt.Sscan(lines.Text(), &epoch, &ordinal, &index); err != nil {
			break // the replica was killed while it wrote
		}
		// Another replica repeats the last ordinal.
		if at := [2]uint64{ordinal, index}; slices.Compare(at[:], f.last[:]) > 0 {
			f.last = at
			_, payload, _ := strings.Cut(lines.Text(), " client ")
			f.mu.Lock()
			f.times[payload]++
			f.mu.Unlock()
		}
	}
	_ = watch.Wait()
}

// demand waits until these payloads are in the stream, each once.
func (f *follower) demand(payloads []string) {
	f.t.Helper()
	wait.Within(f.t, patience, func() error {
		f.mu.Lock()
		lacks := ""
		for _, payload := range payloads {
			if f.times[payload] > 1 {
				f.t.Errorf("%q is there %d times", payload, f.times[payload])
			} else if f.times[payload] == 0 {
				lacks = payload
			}
		}
		f.mu.Unlock()
		if lacks == "" || f.t.Failed() {
			return nil
		}
		return fmt.Errorf("%q was acknowledged and is lost", lacks)
	})
}

// endAll ends the replicas that a command has started.
func (c *cluster) endAll() {
	for _, id := range c.IDs {
		text, err := os.ReadFile(filepath.Join(c.DirOf(id), "lock"))
		if pid, wrong := strconv.Atoi(strings.TrimSpace(string(text))); err == nil && wrong == nil && pid > 1 {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		if log, err := os.ReadFile(filepath.Join(c.DirOf(id), "log")); err == nil && c.t.Failed() {
			c.t.Logf("r%d said since it was cleaned:\n%s", id, log)
		}
	}
}

// load is clients that submit one update after the other.
type load struct {
	t       *testing.T
	stop    context.CancelFunc
	running sync.WaitGroup

	mu   sync.Mutex
	done []submitted
}

// submitted is an update that was acknowledged.
type submitted struct {
	payload string
	at      time.Time
	took    time.Duration
}

// submitAll begins to submit.
func submitAll(t *testing.T, c *cluster, clients int) *load {
	t.Helper()
	l := &load{t: t}
	ctx, stop := context.WithCancel(context.Background())
	l.stop = stop
	t.Cleanup(func() { stop(); l.running.Wait() })
	for i := range clients {
		cfg := c.clientConfig()
		cfg.Timeout = patience
		dialing, cancel := context.WithTimeout(ctx, patience)
		sender, err := client.Dial(dialing, cfg)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		l.running.Go(func() {
			defer sender.Close()
			l.submit(ctx, sender, i)
		})
	}
	return l
}

func (l *load) submit(ctx context.Context, sender *client.Client, number int) {
	pace := time.NewTicker(10 * time.Millisecond)
	defer pace.Stop()
	for n := 1; ctx.Err() == nil; n++ {
		<-pace.C
		s := submitted{payload: fmt.Sprintf("%d, update %d", number, n), at: time.Now()}
		if _, err := sender.Submit(context.WithoutCancel(ctx), []byte("client "+s.payload)); err != nil {
			l.t.Errorf("%s: %v", s.payload, err)
			return
		}
		s.took = time.Since(s.at)
		l.mu.Lock()
		l.done = append(l.done, s)
		l.mu.Unlock()
	}
}

// end ends the load, and returns what was acknowledged.
func (l *load) end() (payloads []string) {
	l.stop()
	l.running.Wait()
	for _, s := range l.done {
		payloads = append(payloads, s.payload)
	}
	return payloads
}

// report prints how long updates took while replicas were cleaned, by what prime rejuvenate has said, and
// demands that all were.
func (l *load) report(events string, replicas int) {
	l.t.Helper()
	var cleaned []int
	for lines := json.NewDecoder(strings.NewReader(events)); ; {
		var e struct {
			Time    time.Time
			Event   string
			Replica int
			Seconds float64
		}
		if err := lines.Decode(&e); err != nil {
			break
		}
		if e.Event != "returned" {
			continue
		}
		cleaned = append(cleaned, e.Replica)
		from := e.Time.Add(-time.Duration(e.Seconds * float64(time.Second)))
		l.t.Logf("r%d was cleaned in %.1f s: %s", e.Replica, e.Seconds, l.between(from, e.Time))
	}
	l.t.Logf("all the time: %s", l.between(time.Time{}, time.Now()))
	if slices.Sort(cleaned); len(cleaned) != replicas || len(slices.Compact(cleaned)) != replicas {
		l.t.Errorf("cleaned were %v\n%s", cleaned, events)
	}
}

// between says how long the updates took that were submitted in a time.
func (l *load) between(from, to time.Time) string {
	var took []time.Duration
	for _, s := range l.done {
		if s.at.After(from) && s.at.Before(to) {
			took = append(took, s.took)
		}
	}
	if len(took) == 0 {
		return "no updates"
	}
	slices.Sort(took)
	at := func(share float64) time.Duration {
		return took[int(share*float64(len(took)-1))].Round(time.Millisecond)
	}
	return fmt.Sprintf("%d updates, median %s, p99 %s, longest %s", len(took), at(0.5), at(0.99), at(1))
}
