package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sim/vtime"
)

// openSocket starts or restarts the replica of index i as prime run does with app.kind = "socket".
func (c *counting) openSocket(i int) {
	c.t.Helper()
	cfg := c.Load(i + 1)
	info := appsocket.Info{Replica: i + 1, Cluster: cfg.Cluster.ID, Epoch: 1, Replays: true}
	s := appsocket.New(info, slog.New(slog.DiscardHandler))
	c.launch(i, s)
	if err := s.Listen(cfg.Dir, ""); err != nil {
		c.t.Fatal(err)
	}
}

// serve attaches an application that has the records up to a position, until its replica stops or detach is called.
func (c *counting) serve(i int, a app.Application, after app.Position) (detach func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	c.ended[i], c.apps[i] = ended, counterOf(a)
	stop := c.all[i].Done()
	go func() {
		<-stop
		cancel()
	}()
	go func() {
		defer close(ended)
		ended <- remote.Serve(ctx, filepath.Join(c.all[i].dir, appsocket.SocketName), a, remote.Options{After: after})
	}()
	detach = func() {
		cancel()
		for range ended {
		}
	}
	c.t.Cleanup(detach)
	return detach
}

// pair restarts a replica beside an application that keeps its state.
func (c *counting) pair(i int, a app.Application) (detach func()) {
	c.t.Helper()
	c.openSocket(i)
	detach = c.serve(i, a, counterOf(a).last())
	c.awaitFirstStart(c.t)
	return detach
}

// startPairs starts all replicas beside new applications of type A.
func startPairs[A any](t *testing.T, p *plan) (*counting, []A) {
	c, apps := newCounting(t, p), make([]A, len(p.all))
	for i := range apps {
		c.pair(i, any(&apps[i]).(app.Application))
	}
	return c, apps
}

// TestResultAfterRestartsBesideSockets: the replicas restart one after the other, and their applications keep their
// state. No replica has the result of an earlier update then, and a client that asks for it is told so.
func TestResultAfterRestartsBesideSockets(t *testing.T) {
	vtime.Test(t, testResultAfterRestartsBesideSockets)
}

func testResultAfterRestartsBesideSockets(t *testing.T) {
	often(t)
	c, apps := startPairs[savedHeadcount](t, newPlan(t, 1, 0, nil))
	cfg := client.FromCluster(c.Config, c.ClientKey())
	conn := testcluster.Dial(t, cfg)
	first, err := conn.Submit(within(t), []byte("count"))
	if _ = conn.Close(); err != nil {
		t.Fatal(err)
	}
	c.count++
	for i := range apps {
		c.submit(i) // so that its application has the first update
		c.pair(i, &apps[i])
		c.submit(i)
	}
	conn = testcluster.Dial(t, cfg)
	pending, err := conn.Resume(within(t), first.Seq, []byte("count"))
	if err != nil {
		t.Fatal(err)
	}
	<-pending.Done()
	if again, err := pending.Result(); !errors.Is(err, client.ErrResultLost) {
		t.Errorf("the result was %q, and is now %q with error %v", first.Value, again.Value, err)
	}
}

// TestSnapshotOfAProcessThatIsAhead: a replica that has restarted is behind its application, which gives no snapshot
// until the replica has caught up.
func TestSnapshotOfAProcessThatIsAhead(t *testing.T) {
	vtime.Test(t, testSnapshotOfAProcessThatIsAhead)
}

func testSnapshotOfAProcessThatIsAhead(t *testing.T) {
	dir := t.TempDir()
	s := appsocket.New(appsocket.Info{Replica: 1, Epoch: 1, Replays: true}, slog.New(slog.DiscardHandler))
	if err := s.Listen(dir, ""); err != nil {
		t.Fatal(err)
	}
	a, ended, ctx := &savedHeadcount{}, make(chan error), within(t)
	a.count.Store(2)
	go func() {
		ahead := remote.Options{After: app.Position{Ordinal: 2, Index: 1}}
		ended <- remote.Serve(ctx, filepath.Join(dir, appsocket.SocketName), a, ahead)
	}()
	defer func() {
		_ = s.Close()
		<-ended
	}()
	deliver := func(ordinal uint64) {
		r := app.Record{Epoch: 1, Ordinal: ordinal, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Seq: ordinal}
		if results := s.Deliver([]app.Record{r}); !s.Unknown(results[0]) {
			t.Errorf("the result of skipped record %d is %q", ordinal, results[0])
		}
	}
	deliver(1)
	if _, err := s.Snapshot(); !errors.Is(err, app.ErrNoSnapshot) {
		t.Fatalf("snapshot after the first update: %v", err)
	}
	deliver(2)
	taken, err := s.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Release()
	var state strings.Builder
	if _, err := taken.WriteTo(&state); err != nil || state.String() != "\x02\x00\x00\x00\x00\x00\x00\x00" {
		t.Errorf("the snapshot after the second update is %q, error %v", &state, err)
	}
}

// TestAbsentWithoutSnapshots: a replica that is down during a reconfiguration follows by itself, also if the
// application has no snapshots, wherever that runs. It then takes part in the next reconfiguration.
//
//make:test-long
//make:test-virtual in_the_process
func TestAbsentWithoutSnapshots(t *testing.T) {
	often(t)
	for name, sockets := range map[string]int{"in the process": 0, "at the socket": 4, "mixed": 2} {
		vtime.Run(t, name, func(t *testing.T) {
			c := newCounting(t, newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules)))
			apps := make([]headcount, 4)
			open := func(i int) {
				if i < len(apps)-sockets {
					c.open(i, &headcount{})
				} else {
					c.pair(i, &apps[i])
				}
			}
			for i := range apps {
				open(i)
			}
			c.agree(3, 2)
			open(2) // its checkpoints must still equal those of the others
			c.submit(2, 3)
			c.stop(3)
			c.submit(0, 1)
			c.set("limits.sessions=20000", 4)
			c.agree(0, 1, 2) // the newest checkpoint is no longer that of the change
			open(3)
			reach(t, c.all[3].Replica, 2)
			c.submit(3)
			c.set("limits.sessions=30000")
			c.stop(3)
			apps[3] = headcount{} // it has lost its state
			open(3)
			c.submit(3, 0)
		})
	}
}

// TestAbsentBesideSockets: a replica with the application in its process misses a reconfiguration, and its peers have
// theirs at the socket. They keep the history for it, also after later checkpoints and a restart.
//
//make:test-long
func TestAbsentBesideSockets(t *testing.T) { vtime.Test(t, testAbsentBesideSockets) }

func testAbsentBesideSockets(t *testing.T) {
	often(t)
	c := newCounting(t, newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules)))
	apps := make([]headcount, 3)
	for i := range apps {
		c.pair(i, &apps[i])
	}
	c.open(3, &headcount{})
	c.submit(0, 3)
	c.stop(3)
	c.set("limits.sessions=20000", 4)
	for range 3 {
		c.agree(0, 1, 2)
	}
	for i := range 2 {
		c.pair(i, &apps[i])
		c.submit(i)
	}
	c.open(3, &headcount{})
	reach(t, c.all[3].Replica, 2)
	c.submit(3)
}

// TestSocketClusterOfRelease3: a cluster of processes without snapshots changes from rules 5 to rules 6. Its replicas
// agree on the recent records although one has restarted, its logs are still shortened, and a replica can miss a
// change.
//
//make:test-long
func TestSocketClusterOfRelease3(t *testing.T) { vtime.Test(t, testSocketClusterOfRelease3) }

func testSocketClusterOfRelease3(t *testing.T) {
	often(t)
	c, apps := startPairs[headcount](t, newPlan(t, 1, 0, frequentCheckpoints(5)))
	c.submit(0, 1, 2, 3)
	c.agree(2)
	c.pair(2, &apps[2])
	c.submit(2)
	c.set("rules=6")
	c.submit(0, 1, 2, 3)
	began := c.all[1].Status().Executed
	wait.Until(t, "r2 restarts after a checkpoint", func() bool {
		c.agree(1)
		c.pair(1, &apps[1])
		c.submit(1)
		return c.all[1].Status().Checkpoints.Restored > began
	})
	c.submit(3)
	c.stop(3)
	c.submit(0)
	c.set("limits.sessions=20000", 4)
	c.pair(3, &apps[3])
	reach(t, c.all[3].Replica, 3)
	c.agree(3, 0, 1, 2)
}

// TestSnapshotsAreAddedAtTheSocket: a process that adds snapshots is refused unless it names a version. If it does, a
// process without any state can attach after the change, before and after the first checkpoint with a snapshot.
func TestSnapshotsAreAddedAtTheSocket(t *testing.T) {
	vtime.Test(t, testSnapshotsAreAddedAtTheSocket)
}

func testSnapshotsAreAddedAtTheSocket(t *testing.T) {
	often(t)
	c := newCounting(t, newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules)))
	apps, detach := make([]lateHeadcount, 4), make([]func(), 4)
	for i := range apps {
		detach[i] = c.pair(i, &apps[i].headcount)
	}
	c.submit(0, 1, 2, 3)
	for i := range apps {
		detach[i]()
		c.serve(i, &apps[i].savedHeadcount, apps[i].after)
		if err := <-c.ended[i]; !errors.Is(err, remote.ErrState) || !strings.Contains(err.Error(), "cannot add snapshots") {
			t.Fatal(err)
		}
		detach[i] = c.serve(i, &apps[i], apps[i].after)
		c.submit(i)
	}
	c.set("application_version=1")
	for i, restores := range []int32{0, 1} {
		c.submit(i)
		detach[i]()
		blank := &lateHeadcount{}
		c.serve(i, blank, app.Position{})
		wait.Until(t, "the new process has the state", func() bool { return blank.count.Load() == uint64(c.count) })
		if c.submit(i); blank.restores.Load() != restores {
			t.Fatalf("r%d: %d calls of Restore, want %d", i+1, blank.restores.Load(), restores)
		}
		c.agree(0, 1, 2, 3)
	}
}

// TestMixedApplicationsRefuseAChange: under rules 5, applications without snapshots end an epoch with a history in the
// replica's process, and with nothing at the socket. With two of each no checkpoint would become stable, so the
// replicas warn and refuse to vote.
func TestMixedApplicationsRefuseAChange(t *testing.T) {
	vtime.Test(t, testMixedApplicationsRefuseAChange)
}

func testMixedApplicationsRefuseAChange(t *testing.T) {
	often(t)
	c := newCounting(t, newPlan(t, 1, 0, frequentCheckpoints(5)))
	apps := make([]headcount, 4)
	for i := range 2 {
		c.open(i, &apps[i])
		c.pair(i+2, &apps[i+2])
	}
	c.submit(0, 1, 2, 3)
	wait.Until(t, "r1 warns of both peers", func() bool {
		return strings.Contains(fmt.Sprint(c.all[0].Status()), "r3, r4 have another kind of application")
	})
	running := c.current()
	_, err := c.vote(t, running, 1, c.draft(t, running, "limits.sessions=20000"))
	if err == nil || !strings.Contains(err.Error(), "r3, r4 have another kind of application") {
		t.Errorf("vote of r1: %v", err)
	}
	c.submit(0, 2)
}
