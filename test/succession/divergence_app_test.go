package succession

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// program is the version of the application that a replica runs. The zero value is correct.
type program struct {
	stamp    int           // the value that the update "stamp" stores
	encoding int           // follows the state in each snapshot
	write    time.Duration // for a snapshot
	skips    bool          // it never has a snapshot
	onStamp  func()        // may be nil
}

// stamped counts updates, and stores one value. Its results and answers show both.
type stamped struct {
	program
	latent       *atomic.Bool // see mixedCluster
	mu           sync.Mutex
	count, value int
}

func (a *stamped) state() (count, value int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count, a.value
}

func (a *stamped) Deliver(batch []app.Record) [][]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return app.Func(func(r app.Record) []byte {
		if string(r.Payload) == "get" { // a query whose answers differ is ordered
			return fmt.Append(nil, a.count, a.value)
		}
		if a.count++; string(r.Payload) == "stamp" {
			if a.value = a.stamp; a.onStamp != nil {
				a.onStamp()
			}
			return nil
		}
		return fmt.Append(nil, a.count, a.value)
	}).Deliver(batch)
}

func (a *stamped) Query([]byte) ([]byte, bool) { return fmt.Append(nil, a.count, a.value), true }

func (a *stamped) Snapshot() (app.Snapshot, error) {
	if a.latent.Load() {
		return slowSnapshot{fmt.Appendln(nil, "stamped", a.count, a.value, 0), a.write}, nil
	}
	if a.skips {
		return nil, app.ErrNoSnapshot
	}
	return slowSnapshot{fmt.Appendln(nil, "stamped", a.count, a.value, a.encoding), a.write}, nil
}

func (a *stamped) Restore(from io.Reader) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	_, err := fmt.Fscanf(from, "stamped %d %d %d\n", &a.count, &a.value, new(int))
	return err
}

// slowSnapshot writes its bytes evenly over a time.
type slowSnapshot struct {
	text []byte
	time time.Duration
}

func (slowSnapshot) Release() {}

func (s slowSnapshot) WriteTo(to io.Writer) (int64, error) {
	for i := range s.text {
		vtime.Elapse(s.time / time.Duration(len(s.text)))
		if _, err := to.Write(s.text[i : i+1]); err != nil {
			return int64(i), err
		}
	}
	return int64(len(s.text)), nil
}

// mixedCluster is a cluster whose replicas run different programs.
type mixedCluster struct {
	fixture[*stamped]
	group    group.Group
	programs []program // by ID from 1; a change takes effect at the replica's next start
	conn     *client.Client
	updates  int // that were executed

	latent   atomic.Bool // the faults of the programs' snapshots do not show yet
	progress func(manage.Progress)
}

func runMixed(t *testing.T, programs []program, test func(*mixedCluster), options ...primetest.Option) {
	inVirtualTime(t, newLAN(), memfs.New(root), func(t *testing.T) {
		size, err := group.ForSize(len(programs))
		if err != nil {
			t.Fatal(err)
		}
		c := &mixedCluster{group: size, programs: programs}
		newApp := func(id int) (*stamped, error) {
			return &stamped{program: programs[id-1], latent: &c.latent}, nil
		}
		c.fixture = newFixture(t, newApp, append(options, primetest.WithSize(c.group.F(), c.group.K()))...)
		c.conn = c.Client()
		test(c)
	})
}

func (c *mixedCluster) submit(payload string) string {
	c.t.Helper()
	r, err := c.conn.Submit(c.limit(time.Minute), []byte(payload))
	c.must(err)
	c.updates++
	return string(r.Value)
}

// backup takes a backup, and so has a checkpoint made.
func (c *mixedCluster) backup(limit time.Duration) error {
	manager, _ := c.Operator()
	manager.Timeout = limit
	_ = vfs.Remove(root + "/backup") // there is none at first
	_, err := manager.Backup(c.limit(limit), root+"/backup", manage.BackupOptions{})
	return err
}

func (c *mixedCluster) reconfigure(change manage.Change, limit time.Duration) error {
	manager, key := c.Operator()
	manager.Timeout, manager.Confirm = limit, func(string, manage.Plan) error { return nil }
	manager.Progress = c.progress
	if !change.Survivors {
		change.Edits = config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 70000+c.Config().Epoch)}}
	}
	_, err := manager.Reconfigure(c.limit(limit), change, key)
	return err
}

// failAfterVotes makes a change whose trials succeed. The programs' faults begin with an update after the last vote.
func (c *mixedCluster) failAfterVotes(payload string, limit time.Duration) error {
	votes := 0
	c.latent.Store(true)
	c.progress = func(p manage.Progress) {
		if strings.Contains(p.Text, "voted for the change") {
			votes++
		}
		if votes == c.group.N() && c.latent.Swap(false) {
			c.submit(payload)
		}
	}
	defer func() { c.progress = nil }()
	return c.reconfigure(manage.Change{}, limit)
}

// warning returns the text of a replica's health warning; empty if it is not raised.
func (c *mixedCluster) warning(id int, name string) string {
	for _, w := range c.Replica(id).Status().Troubles {
		if w.Name == name {
			return w.Text
		}
	}
	return ""
}

func (c *mixedCluster) condition(id int) string {
	return string(c.Replica(id).Status().Health.Condition)
}

// repair follows the manual's procedure, and keeps the state of r1.
func (c *mixedCluster) repair() {
	c.t.Helper()
	vtime.Elapse(2 * time.Second) // Kill does not flush the logs, as a shutdown does
	for _, id := range c.IDs() {
		c.Kill(id)
	}
	clear(c.programs)
	absent := c.IDs()[c.group.Quorum()-1:]
	for _, id := range c.IDs()[:c.group.N()-len(absent)] {
		c.Restart(id)
	}
	vtime.Elapse(10 * time.Second)
	forced := manage.Change{Survivors: true, From: 1, Absent: absent}
	if err := c.reconfigure(forced, time.Minute); err != nil { // an epoch was ending
		c.t.Log(err)
		vtime.Elapse(70 * time.Second)
		c.must(c.reconfigure(forced, time.Minute))
	}
	for _, id := range absent {
		c.Restart(id)
		if vtime.Elapse(10 * time.Second); errors.Is(c.Replica(id).Err(), prime.ErrGivenUp) {
			c.Restart(id)
			vtime.Elapse(10 * time.Second)
		}
	}
}

// wantHealed checks that all replicas are ready, have each update once and the same value, and agree on a checkpoint.
func (c *mixedCluster) wantHealed(value int) {
	c.t.Helper()
	c.Wait("all replicas to be ready without a warning", func() bool {
		for _, id := range c.IDs() {
			if s := c.Replica(id).Status(); s.Health.Condition != prime.HealthOK || s.Votes != nil {
				return false
			}
		}
		return true
	})
	if got, want := c.submit("add"), fmt.Sprint(c.updates, value); got != want {
		c.t.Fatalf("the result is %q, want %q", got, want)
	}
	c.Checkpoint()
	c.WaitConverged()
	for _, id := range c.IDs() {
		if count, got := c.App(id).state(); count != c.updates || got != value {
			c.t.Fatalf("r%d has %d updates and the value %d, want %d and %d", id, count, got, c.updates, value)
		}
	}
}
