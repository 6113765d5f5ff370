//go:build unix

package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// process is one run of a replica; see runReplica.
type process struct {
	cmd     *exec.Cmd
	stdin   io.Writer
	reports *json.Decoder
	clears  int32 // expected calls of Clear
}

// crashCluster is four replicas in separate processes. The maps have replica IDs as keys.
type crashCluster struct {
	t         *testing.T
	ctx       context.Context
	dir       string
	config    config.Cluster
	listeners map[int][]*os.File // kept open, so that the ports stay reserved during a restart
	running   map[int]*process
	exited    chan int

	mu     sync.Mutex
	held   map[string]grant // acknowledged leases that were not released
	tokens []uint64         // of all acknowledged grants
}

var allReplicas = []int{1, 2, 3, 4}

// check ends the test on an error.
func (c *crashCluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// newCrashCluster starts a cluster that takes its first checkpoint after the given number of bytes.
func newCrashCluster(ctx context.Context, t *testing.T, checkpointBytes int) *crashCluster {
	c := &crashCluster{
		t: t, ctx: ctx, dir: filepath.Join(t.TempDir(), "cluster"), held: map[string]grant{},
		listeners: map[int][]*os.File{}, running: map[int]*process{}, exited: make(chan int, len(allReplicas)),
	}
	cluster := config.Cluster{
		Name: "locks", Rules: config.NewestRules, F: 1, AnyClient: true, Limits: config.DefaultLimits(),
		Auth: config.AuthReplica, // saves a signature on each large update
	}
	// Each checkpoint reads the whole state. A replica that missed one could also need Restore.
	cluster.Limits.CheckpointBytes, cluster.Limits.CheckpointOrdinals = checkpointBytes, 1_000_000
	for _, id := range allReplicas {
		cluster.Replicas = append(cluster.Replicas,
			config.Replica{ID: id, PeerAddress: c.listen(id), ClientAddress: c.listen(id)})
	}
	node := config.Local()
	node.Admin.Listen, node.Network.Datagrams = config.AdminOff, config.DatagramsOff
	node.Network.HandshakeRate, node.Network.DialMax = 100, 200*time.Millisecond
	// Longer intervals save CPU time: replicas send fewer messages, and do not resend requests that are only late.
	node.Timing.Recon, node.Timing.Fetch = 250*time.Millisecond, 250*time.Millisecond
	node.Timing.Ack, node.Timing.Summary = 10*time.Millisecond, 10*time.Millisecond
	node.Timing.Matrix, node.Timing.Propose = 10*time.Millisecond, 10*time.Millisecond
	var err error
	c.config, err = config.Create(c.dir, cluster, node)
	c.check(err)
	t.Cleanup(c.stop)
	for _, id := range allReplicas {
		c.start(id)
		c.running[id].clears = 1 // the database is new
	}
	c.ask(allReplicas, command{Barrier: true})
	return c
}

func (c *crashCluster) listen(id int) string {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	c.check(err)
	defer l.Close()
	file, err := l.File()
	c.check(err)
	c.t.Cleanup(func() { file.Close() })
	c.listeners[id] = append(c.listeners[id], file)
	return l.Addr().String()
}

func (c *crashCluster) path(id int, suffix string) string {
	return filepath.Join(c.dir, fmt.Sprint("r", id, suffix))
}

func (c *crashCluster) start(id int) {
	self, err := os.Executable()
	c.check(err)
	logFile, err := os.OpenFile(c.path(id, ".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	c.check(err)
	defer logFile.Close()
	cmd := exec.CommandContext(c.ctx, self)
	cmd.Env = append(os.Environ(), replicaVariable+"="+c.path(id, ""), "GOMAXPROCS=1") // one thread costs less CPU time
	cmd.ExtraFiles, cmd.Stderr = c.listeners[id], logFile
	stdin, err := cmd.StdinPipe()
	c.check(err)
	stdout, err := cmd.StdoutPipe()
	c.check(err)
	c.check(cmd.Start())
	c.running[id] = &process{cmd: cmd, stdin: stdin, reports: json.NewDecoder(stdout)}
	go func() {
		_ = cmd.Wait() // reap examines the status
		c.exited <- id
	}()
}

// reap waits until a process has ended, which must be due to SIGKILL.
func (c *crashCluster) reap() {
	id := <-c.exited
	state := c.running[id].cmd.ProcessState
	delete(c.running, id)
	if state.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
		c.t.Errorf("r%d stopped by itself: %v", id, state)
	}
}

// kill sends SIGKILL to those of the replicas that still run, and waits for them.
func (c *crashCluster) kill(ids []int) {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id int) bool { return c.running[id] == nil })
	for _, id := range ids {
		_ = c.running[id].cmd.Process.Kill() // the process may have killed itself
	}
	for range ids {
		c.reap()
	}
}

func (c *crashCluster) stop() {
	c.kill(allReplicas)
	if c.t.Failed() {
		for _, id := range allReplicas {
			text, _ := os.ReadFile(c.path(id, ".log"))
			c.t.Logf("end of the log of r%d:\n%s", id, text[max(0, len(text)-4000):])
		}
	}
}

func (c *crashCluster) send(id int, cmd command) {
	c.check(json.NewEncoder(c.running[id].stdin).Encode(cmd))
}

// receive reads a report, and checks that the process has not rebuilt its database.
func (c *crashCluster) receive(id int) (r report) {
	p := c.running[id]
	if err := p.reports.Decode(&r); err != nil {
		c.t.Fatalf("no report from r%d: %v", id, cmp.Or(c.ctx.Err(), err))
	}
	if r.Clears != p.clears || r.Restores != 0 {
		c.t.Fatalf("r%d called Clear %d times and Restore %d times; want %d and 0", id, r.Clears, r.Restores, p.clears)
	}
	return r
}

func (c *crashCluster) ask(ids []int, cmd command) {
	for _, id := range ids {
		c.send(id, cmd)
	}
	for _, id := range ids {
		c.receive(id)
	}
}

func (c *crashCluster) acknowledge(name string, g grant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.held[name] = g
	c.tokens = append(c.tokens, g.Token)
}

// fill acquires locks at all replicas, in rounds of 16 MiB. No queue overflows, and no replica falls behind by more
// than its peers' history.
func (c *crashCluster) fill(locks int) {
	for next := 0; next < locks; {
		each := min(128, (locks-next+3)/4)
		for _, id := range allReplicas {
			var names []string
			for range each {
				names = append(names, fmt.Sprintf("fill/%05d", next))
				next++
			}
			c.send(id, command{Fill: names})
		}
		for _, id := range allReplicas {
			for name, g := range c.receive(id).Grants {
				c.acknowledge(name, g)
			}
		}
	}
}

// insist repeats an update until it has a result. It does so only if the earlier attempt can no longer be executed.
func (c *crashCluster) insist(conn api.Conn, format string, args ...any) (r reply, err error) {
	for {
		result, err := conn.Submit(c.ctx, fmt.Appendf(nil, format, args...))
		if err == nil {
			err = json.Unmarshal(result.Value, &r)
			return r, err
		} else if !errors.Is(err, api.ErrResultLost) && !errors.Is(err, api.ErrOverloaded) {
			return r, err
		}
	}
}

// work acquires two locks and releases the first. It calls progress after each grant.
func (c *crashCluster) work(conn api.Conn, prefix string, progress func()) error {
	for i := range 2 {
		name := fmt.Sprint(prefix, i)
		r, err := c.insist(conn, "acquire %s 1h address of %s", name, name)
		if err != nil || r.Status != "ok" {
			return fmt.Errorf("acquire %s: got %+v, %v", name, r, err)
		}
		c.acknowledge(name, grantOf(r.lease))
		progress()
		if i == 0 {
			// A repeated release gets not-holder. verify checks that the lease is gone.
			if _, err := c.insist(conn, "release %s %d", name, r.Token); err != nil {
				return fmt.Errorf("release %s: %w", name, err)
			}
			c.mu.Lock()
			delete(c.held, name)
			c.mu.Unlock()
		}
	}
	return nil
}

// crash kills the victims under load and restarts them. It returns the time until they have caught up. With a kill
// point, the first victim that reaches it kills itself. Without one, the first grant triggers the kill.
func (c *crashCluster) crash(conn api.Conn, number int, victims []int, killAt string) time.Duration {
	c.ask(victims, command{KillAt: killAt})
	granted, progress := context.WithCancel(c.ctx)
	defer progress()
	const workers = 3
	done := make(chan error, workers)
	for w := range workers {
		prefix := fmt.Sprintf("load/%d/%d/", number, w)
		go func() {
			done <- c.work(conn, prefix, progress)
			progress() // also after a failure
		}()
	}
	if killAt == "" {
		<-granted.Done()
	} else {
		c.reap()
	}
	c.kill(victims)

	began := time.Now()
	for _, id := range victims {
		c.start(id)
	}
	c.ask(victims, command{Barrier: true})
	restart := time.Since(began)
	for range workers {
		c.check(<-done)
	}
	c.ask(allReplicas, command{Barrier: true})
	return restart
}

// verify compares a stopped replica's database with the acknowledged grants.
func (c *crashCluster) verify(tx *bolt.Tx) error {
	t := openTable(tx)
	for name, want := range c.held {
		if r := t.get(name); r.Status != "held" || grantOf(r.lease) != want {
			return fmt.Errorf("%s is %s with %+v; want %+v", name, r.Status, grantOf(r.lease), want)
		}
	}
	for i, token := range slices.Sorted(slices.Values(c.tokens)) {
		if token != uint64(i+1) {
			return fmt.Errorf("grant %d has token %d", i+1, token)
		}
	}
	keys := t.bucket.Stats().KeyN // the counters, the leases and their index entries
	if t.LastToken != uint64(len(c.tokens)) || t.Locks != len(c.held) || keys != 1+2*len(c.held) {
		return fmt.Errorf("got the last token %d, %d locks and %d keys after %d grants, with %d locks held",
			t.LastToken, t.Locks, keys, len(c.tokens), len(c.held))
	}
	return t.err
}

// verifyAll verifies the first database, and checks that the others have the same snapshot.
func (c *crashCluster) verifyAll(minBytes int) {
	var first []byte
	for _, id := range allReplicas {
		db, err := openStore(c.path(id, ".db"))
		c.check(err)
		defer db.Close()
		c.check(db.View(func(tx *bolt.Tx) error {
			sum := crc32.NewIEEE()
			size, err := snapshot{tx}.WriteTo(sum)
			c.t.Logf("r%d: database of %d MiB, snapshot of %d MiB", id, tx.Size()>>20, size>>20)
			switch {
			case err != nil || size < int64(minBytes):
				return fmt.Errorf("snapshot of r%d: got %d bytes, %v; want at least %d", id, size, err, minBytes)
			case first == nil:
				first = sum.Sum(nil)
				return c.verify(tx)
			case !bytes.Equal(first, sum.Sum(nil)):
				return fmt.Errorf("the state of r%d differs from that of r1", id)
			}
			return nil
		}))
	}
}

// round is one crash and restart of some replicas.
type round struct {
	victims []int
	killAt  string
}

// rounds returns the crashes of the test. Restarts take most of its CPU time, so only the large form has all kinds.
func rounds(large bool) []round {
	list := []round{
		{[]int{4}, "before"}, {[]int{3}, "after"}, {[]int{2}, ""}, {[]int{1}, "before"}, {allReplicas, "after"},
	}
	if large {
		list = append(list, round{[]int{2}, "after"}, round{allReplicas, "before"}, round{allReplicas, ""})
	}
	return list
}

// TestKill fills the databases with 2 MiB of notes, or with LOCKSERVICE_GIB, and then kills replicas under load.
func TestKill(t *testing.T) {
	gib, err := strconv.ParseFloat(cmp.Or(os.Getenv("LOCKSERVICE_GIB"), "0.002"), 64)
	if err != nil || !(gib >= 0.001 && gib <= 1.9) {
		t.Fatal("invalid LOCKSERVICE_GIB: use a number from 0.001 to 1.9")
	}
	ctx := t.Context()
	if deadline, ok := t.Deadline(); ok { // leave time to print the logs
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)*9/10)
		defer cancel()
	}
	locks := int(math.Ceil(gib * (1 << 30) / maxNote))
	c := newCrashCluster(ctx, t, locks*maxNote)
	c.fill(locks)
	c.ask(allReplicas, command{Checkpoint: true}) // truncates the WAL, which each restart reads
	c.ask(allReplicas, command{Barrier: true})

	cfg := client.FromCluster(c.config, client.NewKey())
	cfg.Retry, cfg.BackoffMax, cfg.Timeout = 200*time.Millisecond, 200*time.Millisecond, time.Hour
	conn, err := client.Dial(ctx, cfg)
	c.check(err)
	defer conn.Close()
	var restarts []time.Duration
	for i, round := range rounds(os.Getenv("LOCKSERVICE_GIB") != "") {
		restarts = append(restarts, c.crash(conn.Conn(), i, round.victims, round.killAt).Round(time.Millisecond))
	}
	slices.Sort(restarts)
	t.Logf("%d grants; from a restart until the replica has caught up: median %v, maximum %v",
		len(c.tokens), restarts[len(restarts)/2], slices.Max(restarts))
	c.kill(allReplicas)
	c.verifyAll(locks * maxNote)
}
