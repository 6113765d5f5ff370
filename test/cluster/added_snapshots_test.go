package cluster

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// headcount counts updates and returns the count. It has no snapshots.
type headcount struct {
	count atomic.Uint64
	after app.Position // of the last record; read it only while nothing is delivered
}

func (a *headcount) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for i := range batch {
		if a.after = batch[i].Position(); batch[i].Update() {
			results[i] = fmt.Append(nil, a.count.Add(1))
		}
	}
	return results
}

func (a *headcount) total() uint64      { return a.count.Load() }
func (a *headcount) last() app.Position { return a.after }

// counter is a headcount, or an application that contains one.
type counter interface {
	total() uint64
	last() app.Position
}

func counterOf(a app.Application) counter {
	if db, ok := app.DatabaseOf(a).(*headcountDatabase); ok {
		return db.state
	}
	c, _ := a.(counter)
	return c
}

// savedHeadcount is a headcount with snapshots.
type savedHeadcount struct {
	headcount
	restores atomic.Int32
}

func (a *savedHeadcount) Snapshot() (app.Snapshot, error) {
	return app.Bytes(binary.LittleEndian.AppendUint64(nil, a.count.Load())), nil
}

// Restore accepts any 8 bytes, as a careless application would.
func (a *savedHeadcount) Restore(from io.Reader) error {
	var count uint64
	err := binary.Read(from, binary.LittleEndian, &count)
	a.count.Store(count)
	a.restores.Add(1)
	return err
}

// lateHeadcount is the release of headcount that adds snapshots, at application version 1.
type lateHeadcount struct{ savedHeadcount }

func (*lateHeadcount) NewestVersion() int        { return 1 }
func (*lateHeadcount) Version(int, uint64) error { return nil }
func (*lateHeadcount) SnapshotsSince() int       { return 1 }

// counting is a cluster of replicas that count updates.
type counting struct {
	*plan
	t     *testing.T
	apps  []counter
	ended []chan error // of the applications at sockets
	count int          // updates so far
}

// frequentCheckpoints sets a protocol version, and a checkpoint every 8 ordinals.
func frequentCheckpoints(rules int) func(*config.Cluster, *config.Node) {
	return func(c *config.Cluster, _ *config.Node) {
		c.Rules, c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = rules, 8, 8
	}
}

func newCounting(t *testing.T, p *plan) *counting {
	return &counting{plan: p, t: t, apps: make([]counter, len(p.all)), ended: make([]chan error, len(p.all))}
}

// startCounting starts all replicas with new applications of type A.
func startCounting[A any](t *testing.T, p *plan) *counting {
	c := newCounting(t, p)
	for i := range c.all {
		c.open(i, any(new(A)).(app.Application))
	}
	return c
}

// open starts or restarts the replica of index i with an application.
func (c *counting) open(i int, a app.Application) {
	c.t.Helper()
	c.launch(i, a)
	c.awaitFirstStart(c.t)
}

// launch is open without any wait, for an application that has yet to attach.
func (c *counting) launch(i int, a app.Application) {
	c.t.Helper()
	c.stop(i)
	c.apps[i] = counterOf(a)
	c.all[i].openWith(c.t, c.Load(i+1), a)
}

// stop ends a replica, if it runs, and the application at its socket.
func (c *counting) stop(i int) {
	if r := c.all[i]; r.Replica != nil {
		_ = r.Close() // it may have been closed before
	}
	if c.ended[i] != nil {
		<-c.ended[i]
	}
}

// submit requires that an update at each of these replicas returns the right count, and that its application agrees.
func (c *counting) submit(at ...int) {
	c.t.Helper()
	for _, i := range at {
		r := c.all[i]
		wait.Until(c.t, r.name+" accepts updates", func() bool { return r.Status().State == node.StateRunning })
		c.count++
		result, err := submit(within(c.t), r.Replica, []byte("count"))
		if err != nil || string(result.Value) != fmt.Sprint(c.count) {
			c.t.Fatalf("%s counts %q, want %d; error %v", r.name, result.Value, c.count, err)
		}
		if own := c.apps[i].total(); own != uint64(c.count) {
			c.t.Fatalf("the application of %s counts %d, want %d", r.name, own, c.count)
		}
	}
}

// agree submits updates until each of these replicas has made a new checkpoint that a quorum agrees with.
func (c *counting) agree(replicas ...int) {
	c.t.Helper()
	for _, i := range replicas {
		r := c.all[i]
		from := r.Status().Executed
		wait.Until(c.t, r.name+" has a stable checkpoint", func() bool {
			c.submit(i)
			s := r.Status().Checkpoints
			return s.Stable > from && s.Last == s.Stable
		})
	}
}

// set reconfigures the cluster without the replicas of these numbers, and waits for the others.
func (c *counting) set(setting string, absent ...int) {
	c.t.Helper()
	c.reconfigure(c.t, config.Edits{Settings: []string{setting}}, absent...)
}

// wantRefused requires that a replica does not start with an application.
func (c *counting) wantRefused(i int, a app.Application, reason string) {
	c.t.Helper()
	c.stop(i)
	wantRefusal(c.t, refusal(c.Load(i+1), a), reason)
}

// forgetWay makes a data directory one of release 3, which does not record the way of its application.
func (c *counting) forgetWay(i int) {
	c.t.Helper()
	remove(c.t, filepath.Join(c.all[i].dir, datadir.ApplicationFile))
}

// eachHead runs a test with the checkpoint heads of release 3 and with those that label their content.
func eachHead(t *testing.T, test func(t *testing.T, rules int)) {
	for _, rules := range []int{5, config.NewestRules} {
		vtime.Run(t, fmt.Sprint("rules ", rules), func(t *testing.T) {
			test(t, rules)
		})
	}
}

// TestSnapshotsAreAddedAfterAChange: an application without snapshots has been through a reconfiguration. A program
// that adds them without a version is refused. One that names a version is rolled out and enabled, also with a replica
// that is down; the history is replayed and never restored.
//
//make:test-long
func TestSnapshotsAreAddedAfterAChange(t *testing.T) {
	often(t)
	eachHead(t, func(t *testing.T, rules int) {
		c := startCounting[headcount](t, newPlan(t, 1, 0, frequentCheckpoints(rules)))
		c.submit(0, 1, 2, 3)
		c.set("limits.sessions=20000")
		c.submit(0, 1, 2, 3)
		c.wantRefused(0, &savedHeadcount{}, "implement app.LateSnapshotter")
		c.forgetWay(0)
		c.wantRefused(0, &savedHeadcount{}, "implement app.LateSnapshotter")
		for i := range c.all {
			c.open(i, &lateHeadcount{})
			c.submit(i)
		}
		c.stop(3)
		c.set("application_version=1", 4)
		for _, i := range []int{3, 0} { // there is no checkpoint with a snapshot yet
			a := &lateHeadcount{}
			c.open(i, a)
			reach(t, c.all[i].Replica, 3)
			if c.submit(i); a.restores.Load() != 0 {
				t.Fatalf("r%d has restored a history", i+1)
			}
		}
		c.agree(0, 1, 2, 3)
		wait.Until(t, "r2 restarts from a snapshot", func() bool { // once its log has been shortened
			a := &lateHeadcount{}
			c.agree(1)
			c.open(1, a)
			c.submit(1)
			return a.restores.Load() == 1
		})
		running := c.current()
		change := c.draft(t, running, "name=other").Change // as an earlier release would sign it
		change.Next.ApplicationVersion = 0
		_, err := c.vote(t, running, 1, c.sign(t, change))
		wantRefusal(t, err, "cannot be lowered")
	})
}

// TestSnapshotsAreAddedOneByOne: a program with snapshots is installed at one replica of a cluster that has made no
// checkpoint yet. It is refused unless it names a version. If it does, its checkpoints equal those of its peers.
func TestSnapshotsAreAddedOneByOne(t *testing.T) { vtime.Test(t, testSnapshotsAreAddedOneByOne) }

func testSnapshotsAreAddedOneByOne(t *testing.T) {
	often(t)
	c := startCounting[headcount](t, newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules)))
	c.submit(3)
	c.wantRefused(3, &savedHeadcount{}, "cannot add snapshots to the application of r4")
	c.open(3, &lateHeadcount{})
	c.submit(3)
	c.stop(2) // no checkpoint becomes stable without r4
	c.agree(3, 0)
}

// TestSnapshotsAreRemoved: a replica does not start with an application that has lost its snapshots.
func TestSnapshotsAreRemoved(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, testSnapshotsAreRemoved)
}

func testSnapshotsAreRemoved(t *testing.T) {
	c := startCounting[savedHeadcount](t, newPlan(t, 1, 0, frequentCheckpoints(5)))
	c.agree(0)
	c.wantRefused(0, &headcount{}, "cannot remove snapshots")
	c.open(0, &savedHeadcount{})
	c.submit(0)
}

// startWithHistory starts a cluster, submits three updates and enables snapshots. Its newest checkpoint is then the one
// that began the epoch, which contains the history.
func startWithHistory(t *testing.T, p *plan) *counting {
	c := startCounting[lateHeadcount](t, p)
	c.submit(0, 1, 2)
	c.set("application_version=1")
	return c
}

// TestFollowerIsGivenAHistory: a follower with snapshots that begins with a history replays it.
func TestFollowerIsGivenAHistory(t *testing.T) { vtime.Test(t, testFollowerIsGivenAHistory) }

func testFollowerIsGivenAHistory(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 1)
	c := startWithHistory(t, p)
	cfg.Cluster = c.current()
	a := &lateHeadcount{}
	if err := openFollower(t, cfg, a).Barrier(within(t)); err != nil {
		t.Fatal(err)
	}
	if a.count.Load() != 3 || a.restores.Load() != 0 {
		t.Errorf("the follower counts %d updates after %d calls of Restore", a.count.Load(), a.restores.Load())
	}
}

// restoreFrom fills the directories of a new cluster from a backup of the newest checkpoint of another.
func (p *plan) restoreFrom(t *testing.T, old *plan, reader ed25519.PrivateKey) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "backup")
	options := backup.Options{Cluster: old.current(), Key: reader, Log: slog.New(slog.DiscardHandler)}
	if err := backup.Take(within(t), path, options); err != nil {
		t.Fatal(err)
	}
	cluster := manage.Cluster{Dir: p.Dir}
	if _, err := cluster.Restore(within(t), path, manage.RestoreOptions{Trust: old.ReplicaDir(1)}, p.key); err != nil {
		t.Fatal(err)
	}
}

// TestBackupOfAHistory: a backup that is taken before the first checkpoint with a snapshot contains the history. A new
// cluster that begins with it replays that.
func TestBackupOfAHistory(t *testing.T) { vtime.Test(t, testBackupOfAHistory) }

func testBackupOfAHistory(t *testing.T) {
	often(t)
	p, reader := planForReader(t, 1)
	c := startWithHistory(t, p)
	empty := newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules))
	empty.restoreFrom(t, p, reader.Key)
	restored := startCounting[lateHeadcount](t, empty)
	restored.count = c.count
	restored.submit(0, 1, 2, 3)
}

// versionedHeadcount is version 1 of headcount, still without snapshots.
type versionedHeadcount struct{ headcount }

func (*versionedHeadcount) NewestVersion() int        { return 1 }
func (*versionedHeadcount) Version(int, uint64) error { return nil }

// TestSnapshotsSinceTheRunningVersion: in a data directory of release 3, snapshots cannot begin with the version that
// already runs without them.
func TestSnapshotsSinceTheRunningVersion(t *testing.T) {
	vtime.Test(t, testSnapshotsSinceTheRunningVersion)
}

func testSnapshotsSinceTheRunningVersion(t *testing.T) {
	often(t)
	c := startCounting[versionedHeadcount](t, newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		frequentCheckpoints(5)(c, n)
		c.ApplicationVersion = 1
	}))
	c.agree(0)
	c.stop(0)
	c.forgetWay(0)
	c.wantRefused(0, &lateHeadcount{}, "cannot add snapshots")
}

// TestLateFollowerBeforeTheChange: a follower gets the program with snapshots before they are enabled, and follows the
// cluster through that change.
func TestLateFollowerBeforeTheChange(t *testing.T) {
	vtime.Test(t, testLateFollowerBeforeTheChange)
}

func testLateFollowerBeforeTheChange(t *testing.T) {
	often(t)
	p, cfg := planForReader(t, 1)
	c := startCounting[lateHeadcount](t, p)
	c.agree(0, 1, 2, 3)
	a := &lateHeadcount{}
	f := openFollower(t, cfg, a)
	for range 2 {
		if err := f.Barrier(within(t)); err != nil || a.count.Load() != uint64(c.count) {
			t.Fatalf("the follower counts %d of %d updates; error %v", a.count.Load(), c.count, err)
		}
		if c.current().ApplicationVersion == 0 {
			c.set("application_version=1")
			c.agree(0)
		}
	}
}

// TestSnapshotsSinceTheVersionThatHasJustBegun: the newest checkpoint of a release 3 directory is the history with
// which application version 1 began. The peers run that version without snapshots, so this replica must, too.
func TestSnapshotsSinceTheVersionThatHasJustBegun(t *testing.T) {
	vtime.Test(t, testSnapshotsSinceTheVersionThatHasJustBegun)
}

func testSnapshotsSinceTheVersionThatHasJustBegun(t *testing.T) {
	often(t)
	c := startCounting[versionedHeadcount](t, newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) { c.Rules = 5 }))
	c.submit(0)
	c.set("application_version=1")
	c.submit(0)
	c.stop(0)
	c.forgetWay(0)
	c.wantRefused(0, &lateHeadcount{}, "cannot add snapshots")
	c.open(0, &versionedHeadcount{})
	c.submit(0)
}
