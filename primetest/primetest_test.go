package primetest_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/sim"
)

type cluster = primetest.Cluster[*counter]

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// long marks a test that the quick tier skips.
func long(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
}

// wantTotal waits for convergence, and checks the applications of the given replicas.
func wantTotal(t *testing.T, c *cluster, want int64, ids ...int) {
	t.Helper()
	c.WaitConverged()
	for _, id := range ids {
		if got := c.App(id).total.Load(); got != want {
			t.Fatalf("r%d has the total %d, want %d", id, got, want)
		}
	}
}

func wantOutput(t *testing.T, output string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("the output lacks %q:\n%s", part, output)
		}
	}
}

// TestLifecycle checks that a passing test prints nothing, and that each application is closed once.
//
//make:test-race
func TestLifecycle(t *testing.T) { vtime.Test(t, testLifecycle) }

func testLifecycle(t *testing.T) {
	long(t)
	var apps []*counter
	output, failed := record(func(t testing.TB) {
		c := primetest.New(t, func(id int, dir string) (*counter, error) {
			apps = append(apps, &counter{id: id, dir: dir})
			return apps[len(apps)-1], os.WriteFile(filepath.Join(dir, fmt.Sprint("start", len(apps))), nil, 0o600)
		})
		add(t, c.Client(), 7)
		if _, a := c.Follower(); a.id != 0 || a.total.Load() != 7 {
			t.Errorf("the follower has ID %d and the total %d", a.id, a.total.Load())
		}
		c.Kill(2)
		if c.App(2).closes.Load() != 1 {
			t.Errorf("Kill has not closed the application")
		}
		c.Restart(2)
		c.WaitConverged()
		if files, err := os.ReadDir(c.App(2).dir); len(files) != 2 || c.App(2).id != 2 || c.App(2).total.Load() != 7 {
			t.Errorf("after the restart: files %v, %v, application %+v", files, err, c.App(2))
		}
	})
	if failed || output != "" || len(apps) != 6 {
		t.Fatalf("failed: %v, with %d applications:\n%s", failed, len(apps), output)
	}
	for _, a := range apps {
		if _, err := os.Stat(a.dir); a.closes.Load() != 1 || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("application %d was closed %d times; its directory: %v", a.id, a.closes.Load(), err)
		}
	}
}

// TestKillIsUnclean checks that replicas find no clean shutdown in their logs, and lose nothing.
func TestKillIsUnclean(t *testing.T) { vtime.Test(t, testKillIsUnclean) }

func testKillIsUnclean(t *testing.T) {
	long(t)
	output, _ := record(func(tb testing.TB) {
		c := primetest.New(tb, newCounter)
		conn := c.Client()
		add(tb, conn, 1)
		for _, id := range c.IDs() {
			c.Kill(id)
		}
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		c.WaitConverged()
		tb.Errorf("totals: %d, %s", c.App(4).total.Load(), add(tb, conn, 1))
	})
	wantOutput(t, output, "totals: 1, 2", "did not shut down cleanly")
}

// TestWithoutSnapshots checks an application that has only Deliver, whose replica stores all records for it.
func TestWithoutSnapshots(t *testing.T) { vtime.Test(t, testWithoutSnapshots) }

func testWithoutSnapshots(t *testing.T) {
	long(t)
	output, _ := record(func(t testing.TB) {
		c := primetest.New(t, func(int, string) (app.Func, error) {
			count := 0
			return func(app.Record) []byte { count++; return fmt.Append(nil, count) }, nil
		}, primetest.WithSize(0, 0))
		conn := c.Client()
		add(t, conn, 1)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.Restart(1)
		c.WaitConverged()
		t.Logf("the count is %s", add(t, conn, 1))
		c.Checkpoint()
	})
	wantOutput(t, output, "the count is 2", "Checkpoint needs an app.Snapshotter")
}

func TestCutLinks(t *testing.T) { vtime.Test(t, testCutLinks) }

func testCutLinks(t *testing.T) {
	long(t)
	c := primetest.New(t, newCounter)
	conn, old := c.Client(), c.Leader()
	c.Isolate(old)
	leader := c.WaitNewLeader(old)
	if result, err := conn.Submit(t.Context(), []byte("1"), client.Via(leader)); err != nil || leader == old {
		t.Fatalf("at r%d: %+v, %v", leader, result, err)
	}
	wantTotal(t, c, 1, leader)
	c.Restart(old)
	wantTotal(t, c, 0, old)
	c.Heal()
	wantTotal(t, c, 1, c.IDs()...)

	c.Isolate(1, 2)
	c.Cut(3, 4)
	for id, want := range map[int]int{1: 2, 2: 2, 3: 1, 4: 1} {
		c.Wait(fmt.Sprint("the links of r", id), func() bool { return c.Replica(id).Status().Connected == want })
	}
	pending, err := conn.SubmitAsync(t.Context(), []byte("1"))
	if err != nil {
		t.Fatal(err)
	}
	c.Heal()
	if _, err := pending.Result(); err != nil {
		t.Fatal(err)
	}
	wantTotal(t, c, 2, c.IDs()...)
}

func TestCheckpointAndLostDisk(t *testing.T) { vtime.Test(t, testCheckpointAndLostDisk) }

func testCheckpointAndLostDisk(t *testing.T) {
	long(t)
	c := primetest.New(t, newCounter)
	conn := c.Client()
	add(t, conn, 5)
	c.WaitConverged()
	before := c.Replica(3).Status().Ordinal
	if ordinal := c.Checkpoint(); ordinal < before || c.Replica(3).Status().Checkpoints.Stable < ordinal {
		t.Fatalf("checkpoint %d after ordinal %d:\n%s", ordinal, before, c)
	}
	for epoch := uint32(2); epoch <= 3; epoch++ {
		marker := filepath.Join(c.App(3).dir, "database")
		if err := os.WriteFile(marker, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		c.LoseDisk(3)
		c.Restart(3)
		wantTotal(t, c, 5, c.IDs()...)
		if _, err := os.Stat(marker); err == nil || c.Config().Epoch != epoch {
			t.Fatalf("the application's file: %v; epoch %d, want %d", err, c.Config().Epoch, epoch)
		}
	}
	c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
	add(t, conn, 1)
	wantTotal(t, c, 6, c.IDs()...)
}

func TestReconfigure(t *testing.T) { vtime.Test(t, testReconfigure) }

func testReconfigure(t *testing.T) {
	long(t)
	c := primetest.New(t, newCounter, primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		c.AnyReader = false
	}))
	conn := c.Client()
	add(t, conn, 1)
	c.Kill(3)
	old := c.App(3)
	c.Replace(3)
	if c.App(3).dir == old.dir {
		t.Error("the new replica has the old directory")
	}
	c.Resize(2, 0) // the old replicas alone are no quorum
	wantTotal(t, c, 1, 1, 2, 3, 4, 5, 6, 7)

	removed, last := c.App(2), c.App(7)
	c.Reconfigure(config.Edits{Settings: []string{"f=1"}, Remove: []int{2, 5, 6}})
	if c.App(2) != last || removed.closes.Load() != 1 || len(c.IDs()) != 4 || c.Config().Epoch != 5 {
		t.Fatalf("r7 has not taken the place of r2:\n%s", c)
	}
	c.Restart(2)
	add(t, conn, 1)
	wantTotal(t, c, 2, c.IDs()...)
	if a := c.App(2); a.id != 2 || a.dir != last.dir {
		t.Errorf("the renumbered replica restarted with ID %d in %s, want 2 in %s", a.id, a.dir, last.dir)
	}
}

// TestAttacks runs each attack at the leader. By default it runs only those whose effect it can check.
//
//make:attacks
func TestAttacks(t *testing.T) {
	long(t)
	replaced := []string{"mute", "delay=1s"} // Example has "two-proposals"
	names := slices.Clone(replaced)
	for _, a := range sim.Attacks() {
		if os.Getenv("PRIME_EVERY_ATTACK") != "" && a.Name != "shared-key" && !slices.Contains(names, a.Name) {
			names = append(names, a.Name)
		}
	}
	for _, name := range names {
		vtime.Run(t, name, func(t *testing.T) {
			c := primetest.New(t, newCounter)
			conn, old := c.Client(), c.AttackLeader(name)
			correct := slices.Delete(c.IDs(), old-1, old)
			for _, id := range correct {
				add(t, conn, 1, client.Via(id))
			}
			if slices.Contains(replaced, name) {
				c.WaitNewLeader(old)
			}
			wantTotal(t, c, 3, correct...)
		})
	}
}

// TestMisuse checks the messages for calls that a cluster refuses. They leave it usable.
func TestMisuse(t *testing.T) { vtime.Test(t, testMisuse) }

func testMisuse(t *testing.T) {
	long(t)
	output, _ := record(func(t testing.TB) {
		c := primetest.New(t, newCounter)
		for _, call := range []func(){
			func() { c.Attack(1, "mute+shout") },
			func() { c.Attack(1, "shared-key") },
			func() { c.Attack(1, "delay=soon") },
			func() { c.Kill(5) },
			func() { c.Cut(2, 2) },
			func() { c.Reconfigure(config.Edits{Settings: []string{"limits.session=1"}}) },
			func() { c.Reconfigure(config.Edits{Settings: []string{"r2.peers=127.0.0.1:1"}}) },
			func() { c.Reconfigure(config.Edits{Add: make([]config.Replica, 1)}) },
			func() { c.Attack(4, "mute"); c.Attack(3, "mute") },
			func() { c.Cut(1, 2); c.Kill(4); c.Attack(4, "mute") },
		} {
			var running sync.WaitGroup
			running.Go(func() { call(); t.Logf("a call has returned") })
			running.Wait()
		}
	})
	wantOutput(t, output, `"shout" is unknown; use one of absurd-time, `, "only in the simulator", "soon",
		"no replica 5; use an ID from 1 to 4", "to itself", "did you mean limits.sessions", "addresses of r2",
		"use Resize or Replace", "only f = 1", "Byzantine (mute)", "r1: running; epoch 1", "it is down", "r4: killed",
		"cut off from r2", "log of the cluster", "attack=mute")
	if strings.Contains(output, "a call has returned") {
		t.Error(output)
	}
}

// TestStoppedReplica checks that a replica that stops by itself fails the test, unless the test expects that.
func TestStoppedReplica(t *testing.T) {
	long(t)
	crash := func(c *cluster) { _, _ = c.Replica(1).Submit(context.Background(), []byte("crash r1")) }
	for name, test := range map[string]struct {
		f    int
		do   func(c *cluster)
		want string
	}{
		"in a wait": {0, func(c *cluster) { crash(c); c.Wait("nothing", func() bool { return false }) },
			"while waiting for nothing, r1 has stopped"},
		"at the end": {0, func(c *cluster) { crash(c); <-c.Replica(1).Done() }, "a bug in the application"},
		"expected":   {0, func(c *cluster) { crash(c); <-c.Replica(1).Done(); c.Kill(1) }, ""},
		"snapshots differ": {1, func(c *cluster) {
			c.App(2).total.Add(1)
			_, _ = c.Replica(1).Submit(context.Background(), []byte("1"))
			c.Checkpoint()
		}, "to become stable, r2 has stopped"},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			output, failed := record(func(t testing.TB) {
				test.do(primetest.New(t, newCounter, primetest.WithSize(test.f, 0), primetest.WithReplicasSubmit()))
			})
			if wantOutput(t, output, test.want); failed != (test.want != "") {
				t.Errorf("failed: %v\n%s", failed, output)
			}
		})
	}
}

// TestFailuresOfNew checks clusters that do not start.
func TestFailuresOfNew(t *testing.T) { vtime.Test(t, testFailuresOfNew) }

func testFailuresOfNew(t *testing.T) {
	long(t)
	output, _ := record(func(t testing.TB) { primetest.New(t, newCounter, primetest.WithSize(-1, 0)) })
	wantOutput(t, output, "cannot create the cluster")
	output, _ = record(func(t testing.TB) {
		primetest.New(t, func(int, string) (app.Application, error) { return nil, errors.New("no database") })
	})
	wantOutput(t, output, "cannot create the application with ID 1: no database", "r4: not started")
	a := new(counter)
	output, _ = record(func(t testing.TB) {
		refuse := prime.WithConfigCheck(func(prime.Config) error { return errors.New("refused") })
		primetest.New(t, func(int, string) (*counter, error) { return a, nil }, primetest.WithReplicaOptions(refuse))
	})
	if wantOutput(t, output, "cannot start r1", "refused"); a.closes.Load() != 1 {
		t.Errorf("the application was closed %d times", a.closes.Load())
	}
}

func TestTimeout(t *testing.T) { vtime.Test(t, testTimeout) }

func testTimeout(t *testing.T) {
	long(t)
	output, _ := record(func(t testing.TB) { // on a slow machine, New is the one that times out
		c := primetest.New(t, newCounter, primetest.WithSize(0, 0), primetest.WithTimeout(time.Millisecond))
		c.Wait("nothing", func() bool { return false })
	})
	wantOutput(t, output, "timed out after 1ms waiting for", "r1: ")
}
