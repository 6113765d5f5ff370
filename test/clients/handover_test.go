package clients

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/primetest"
)

const ms = time.Millisecond

// lan is four replicas with that preset, each on its own host. Links take 0.1 ms. The first leader is r1.
type lan struct {
	*testcluster.Cluster
	t        *testing.T
	network  *memnet.Network
	replicas []*prime.Replica
}

func hostOf(id int) string { return fmt.Sprint("127.0.0.", 10+id) }

func openOrigins(cfg config.Config) (*prime.Replica, error) {
	return prime.Open(cfg, new(origins), prime.WithoutControlSocket(), prime.WithLogger(slog.New(slog.DiscardHandler)))
}

// runLAN runs a subtest. A sync of a write-ahead log takes 0.4 to 0.6 ms.
func runLAN(t *testing.T, name string, test func(*testing.T, *lan), edits ...func(*config.Cluster, *config.Node)) {
	t.Run(name, func(t *testing.T) {
		network, disk := vtime.NewNetwork(), memfs.New("/m")
		network.Latency, disk.SegmentBytes = ms/10, 1<<20
		defer vfs.Mount("/m", disk)()
		defer vfs.Intercept("/m", func(op vfs.Op) (func(), error) {
			if op.Kind == vfs.KindSync && (strings.HasSuffix(op.Path, ".log") || strings.HasSuffix(op.Path, "spare")) {
				<-time.After(4*ms/10 + rand.N(ms/5))
			}
			return nil, nil
		})()
		configure := func(c *config.Cluster, n *config.Node) {
			c.Limits, *n = config.PresetLAN.Limits(4), config.LAN()
			for i := range c.Replicas {
				c.Replicas[i].PeerAddress, c.Replicas[i].ClientAddress = hostOf(i+1)+":7000", hostOf(i+1)+":7001"
			}
			for _, edit := range edits {
				edit(c, n)
			}
		}
		vtime.TestOn(t, network, func(t *testing.T) {
			files := testcluster.New(t, testcluster.Options{F: 1, Dir: "/m/c", Configure: configure})
			c := &lan{files, t, network, testcluster.Start(files, openOrigins)}
			<-time.After(2 * time.Second) // the replicas measure their round trips
			test(t, c)
		})
	})
}

func (c *lan) stop(id int) (took time.Duration) {
	began := time.Now()
	if err := c.replicas[id-1].Close(); err != nil && c.Node.Timing.Drain > 0 {
		c.t.Errorf("r%d: %v", id, err)
	}
	return time.Since(began)
}

// load is the behaviour of a client: it submits some updates every 10 ms, and may wait for them before it continues.
type load struct {
	updates int
	waits   bool
	bytes   int // of an update
}

var loads = map[string]load{"constant rate": {1, false, 6}, "one at a time": {1, true, 6}, "bursts": {100, true, 6}}

// longestWaits returns the highest latency around an event, for one client at each replica.
func (c *lan) longestWaits(l load, event func()) []time.Duration {
	var mu sync.Mutex
	var over atomic.Bool
	var clients sync.WaitGroup
	longest := make([]time.Duration, len(c.replicas))
	for i := range longest {
		conn := c.Dial(i + 1)
		submit := func() {
			began := time.Now()
			if _, err := conn.Submit(c.t.Context(), make([]byte, l.bytes)); err != nil {
				c.t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			longest[i] = max(longest[i], time.Since(began))
		}
		clients.Go(func() {
			var calls sync.WaitGroup
			defer calls.Wait()
			for tick := time.Tick(10 * ms); !over.Load(); <-tick {
				for range l.updates {
					calls.Go(submit)
				}
				if l.waits {
					calls.Wait()
				}
			}
		})
	}
	<-time.After(100*ms + rand.N(10*ms))
	mu.Lock()
	clear(longest) // the first updates also claim sequence numbers
	mu.Unlock()
	event()
	<-time.After(150 * ms)
	over.Store(true)
	clients.Wait()
	return longest
}

func TestStoppedLeaderHandsOver(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	check := func(l load) func(*testing.T, *lan) {
		return func(t *testing.T, c *lan) {
			var took time.Duration
			waits := c.longestWaits(l, func() { took = c.stop(1) })
			view := c.replicas[2].Status().View
			t.Logf("longest waits by home: %v; Close took %v; view %d", waits, took, view)
			if slices.Max(waits) > 30*ms || took > 500*ms || view != 2 {
				t.Error("want waits of at most 30 ms, a Close that does not time out, and view 2")
			}
		}
	}
	for name, l := range loads {
		runLAN(t, name, check(l))
	}
	runLAN(t, "no drain", check(load{1, false, 6}),
		func(_ *config.Cluster, n *config.Node) { n.Timing.Drain = 0 })
}

func TestClientsLeaveALeaderWithoutPower(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	loads := maps.Clone(loads)
	loads["large bursts"] = load{40, true, 4 << 10}
	for name, l := range loads {
		runLAN(t, name, func(t *testing.T, c *lan) {
			waits := c.longestWaits(l, c.network.Host(hostOf(1)).PowerOff)
			// r2's client uses only healthy replicas. The early copies of r4's client go to r1.
			ratio := float64(slices.Max(waits)) / float64(waits[1])
			if t.Logf("longest waits by home: %v; ratio %.2f", waits, ratio); ratio > 1.5 {
				t.Error("a client waits more than 1.5 times as long as that of r2")
			}
		})
	}
}

// TestCloseWithoutDrainRefusesUpdates repeats, because a select between the lock and an expired deadline is random.
func TestCloseWithoutDrainRefusesUpdates(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	for range 6 {
		runLAN(t, "leader", func(t *testing.T, c *lan) {
			var closing sync.WaitGroup
			defer closing.Wait()
			closing.Go(func() { c.stop(1) })
			<-time.After(ms / 10)
			if state := c.replicas[0].Status().State; state != "draining" {
				t.Errorf("the replica is %s during the handover", state)
			}
			if _, err := c.replicas[0].Conn().Submit(t.Context(), []byte("update")); err == nil {
				t.Error("it has accepted an update")
			}
		}, testcluster.ReplicasSubmit, func(_ *config.Cluster, n *config.Node) { n.Timing.Drain = 0 })
	}
}

func TestCloseDoesNotWaitForADeadPeer(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	runLAN(t, "r4", func(t *testing.T, c *lan) {
		c.network.Host(hostOf(4)).PowerOff()
		began := time.Now()
		wait.Until(t, "r1 has lost its connection to r4", func() bool { return c.replicas[0].Status().Connected == 3 })
		t.Log("r4 is disconnected after", time.Since(began))
		if took := c.stop(1); took > 100*ms {
			t.Errorf("Close took %v", took)
		}
	})
}

// restartAll starts the stopped cluster, checks that every replica works, and returns the view.
func (c *lan) restartAll() uint64 {
	c.replicas = testcluster.Start(c.Cluster, openOrigins)
	for _, r := range c.replicas {
		if _, err := r.Conn().Submit(c.t.Context(), []byte("update")); err != nil {
			c.t.Fatal(err)
		}
	}
	<-time.After(time.Second)
	first := c.replicas[0].Status()
	for _, r := range c.replicas {
		if s := r.Status(); s.StreamDigest != first.StreamDigest || s.View != first.View || len(s.Blacklist) > 0 {
			c.t.Fatalf("the replicas differ after the restart:\n%+v\n%+v", first, s)
		}
	}
	return first.View
}

func TestStoppingAllReplicas(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	// The others stop later in each round, and so interrupt the handover at each of its stages.
	runLAN(t, "leader first", func(t *testing.T, c *lan) {
		for delay := time.Duration(0); delay < 20*ms; delay += ms + delay/4 {
			before, took := c.replicas[0].Status(), make([]time.Duration, len(c.replicas))
			var stops sync.WaitGroup
			for i := range took {
				stops.Go(func() {
					if i+1 != before.Leader {
						<-time.After(delay)
					}
					took[i] = c.stop(i + 1)
				})
			}
			stops.Wait()
			changes := c.restartAll() - before.View
			t.Logf("after %v: %d view changes; the longest Close took %v", delay, changes, slices.Max(took))
			if changes > 1 || slices.Max(took) > 1100*ms {
				t.Error("want at most one view change, and at most a second for the handover")
			}
		}
	}, testcluster.ReplicasSubmit)
	for order, want := range map[[4]int]uint64{{1, 2, 3, 4}: 2, {4, 1, 2, 3}: 1, {4, 3, 2, 1}: 1} {
		runLAN(t, fmt.Sprint(order), func(t *testing.T, c *lan) {
			var took time.Duration
			for _, id := range order {
				took += c.stop(id)
			}
			view := c.restartAll()
			if t.Logf("stopping took %v; restarted in view %d", took, view); view != want || took > 500*ms {
				t.Errorf("want view %d, and no handover that times out", want)
			}
		}, testcluster.ReplicasSubmit)
	}
}

func TestInterruptedCloseReportsUnfinishedUpdates(t *testing.T) {
	run(t, "without a quorum", func(t *testing.T, c *cluster) {
		r := c.Replica(4)
		c.Kill(2)
		c.Kill(3)
		defer c.Kill(4)
		r.SubmitAsync(t.Context(), nil, func(prime.Result, error) {})
		time.AfterFunc(time.Second, func() { _ = r.CloseNow() })
		if err := r.Close(); !errors.Is(err, prime.ErrClosed) {
			t.Errorf("Close returns %v", err)
		}
	}, primetest.WithReplicasSubmit())
}
