package config_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/transport"
)

// reachesCore reports whether an extreme changes what the protocol core is given, were it not for Safe.
func reachesCore(e config.Extreme) bool {
	return e.Table == "timing" || e.Table == "suspect" || e.Table == "queues"
}

// variants are the extremes that reach the core, all smallest and all largest ones together, and the presets.
func variants() []config.Extreme {
	single := slices.DeleteFunc(config.Extremes(), func(e config.Extreme) bool { return !reachesCore(e) })
	all := slices.Clone(single)
	for _, largest := range []bool{false, true} {
		all = append(all, config.Extreme{Name: fmt.Sprint("all,largest=", largest), Set: func(n *config.Node) {
			for _, e := range single {
				if e.Largest == largest {
					e.Set(n)
				}
			}
			n.Suspect.Ping = 0 // which makes any combination valid
		}})
	}
	for _, p := range config.Presets() {
		all = append(all, config.Extreme{Name: "preset=" + string(p), Set: func(n *config.Node) {
			id := n.ID
			*n, _ = p.Node()
			n.ID = id
		}})
	}
	return all
}

// TestExtremesSurviveLeaderFailure: with one replica at an extreme of a setting, the cluster replaces a dead leader and
// all replicas execute the same updates, in bounded virtual time and with bounded work. The odd replica is the next
// leader or a follower.
func TestExtremesSurviveLeaderFailure(t *testing.T) {
	t.Parallel()
	numbers, odds := []int{config.NewestRules, config.ReleaseRules, 3}, []group.ID{2, 4}
	if testing.Short() {
		numbers, odds = numbers[:1], odds[:1]
	}
	for _, e := range variants() {
		for _, number := range numbers {
			for _, odd := range odds {
				name := fmt.Sprintf("%s/rules=%d/%s", e.Name, number, odd)
				t.Run(name+"/lan", func(t *testing.T) {
					failOver(newVirtual(t, number, config.LAN(), odd, e.Set), odd, 200*time.Microsecond, true)
				})
				t.Run(name+"/wan", func(t *testing.T) {
					failOver(newVirtual(t, number, config.WAN(), odd, e.Set), odd, 40*time.Millisecond, false)
				})
			}
		}
	}
}

// failOver stops the first leader, after it has ordered updates or before any round trip is measured.
func failOver(v *virtual, odd group.ID, delay time.Duration, ordersFirst bool) {
	const (
		patience  = 30 * time.Second // the largest safe turnaround limit is 10 s, and the largest retransmit 5 s
		mostSteps = 50_000
	)
	cut := false
	v.delay = func(from, to group.ID, _ wire.Kind) time.Duration {
		if cut && (from == odd || to == odd) {
			return -1
		}
		return delay
	}
	count := 0
	if ordersFirst {
		count += v.submit()
		v.await(count, patience)
		v.run(500*time.Millisecond, nil)
	}
	if view := v.replicas[2].Status().View; view != 1 {
		v.t.Fatalf("a correct leader was replaced: view %d", view)
	}
	v.replicas[0].down, cut = true, true // the odd replica has to repeat what is lost, and to fetch what it misses
	count += v.submit()
	v.run(300*time.Millisecond, nil)
	cut = false
	v.await(count, patience)
	count += v.submit()
	v.await(count, patience)
	if view := v.replicas[2].Status().View; view > 3 || v.steps > mostSteps {
		v.t.Errorf("view %d after %d steps; at most the dead leader and the odd one may be replaced", view, v.steps)
	}
}

// TestSlowLeaderIsReplacedDespiteOverdue: a leader that always stays just within the turnaround limit is replaced only
// if every follower enforces suspect.overdue.
func TestSlowLeaderIsReplacedDespiteOverdue(t *testing.T) {
	t.Parallel()
	for name, set := range map[string]func(*config.Suspect){
		"overdue=0s":   func(s *config.Suspect) { s.Overdue = 0 },
		"overdue=1h":   func(s *config.Suspect) { s.Overdue = time.Hour },
		"window=100ms": func(s *config.Suspect) { s.Window, s.MaxStall = 100*time.Millisecond, 0 },
	} {
		v := newVirtual(t, config.NewestRules, config.LAN(), 4, func(n *config.Node) { set(&n.Suspect) })
		v.delay = func(from, _ group.ID, kind wire.Kind) time.Duration {
			if from == 1 && kind == wire.KindPrePrepare {
				return 50 * time.Millisecond
			}
			return 200 * time.Microsecond
		}
		for v.replicas[2].Status().View == 1 {
			if v.submit(); time.Duration(v.now) > 20*time.Second {
				t.Fatalf("%s: the slow leader stays", name)
			}
			v.run(50*time.Millisecond, nil)
		}
	}
}

// smallLimits are cluster limits with which the smallest queues are valid.
func smallLimits() config.Limits {
	l := config.DefaultLimits()
	l.UpdateBytes, l.RequestBytes, l.RequestUpdates, l.NamedBytes = 1<<10, 4<<10, 16, 4<<10
	l.OrdinalWindow, l.CheckpointOrdinals = 4, 8
	return l
}

// TestSendQueueHoldsEveryFrame: a link never sends a frame that is larger than network.budget_bytes.
func TestSendQueueHoldsEveryFrame(t *testing.T) {
	t.Parallel()
	large := config.DefaultLimits()
	large.UpdateBytes, large.RequestBytes, large.RequestUpdates = 1<<20, 4<<20, 1
	wide := smallLimits()
	wide.OrdinalWindow, wide.CheckpointOrdinals, wide.InFlight = 4096, 4096, 4096
	for _, limits := range []config.Limits{smallLimits(), config.DefaultLimits(), large, wide} {
		cluster, keys := newCluster(config.NewestRules, limits)
		cfg := config.Config{Cluster: cluster, Node: config.LAN(), Key: keys[0]}
		cfg.Node.ID, cfg.Node.Queues.IngressBytes, cfg.Node.Network.BudgetBytes = 1, 1<<30, 64<<10
		for cfg.Validate() != nil {
			if cfg.Node.Network.BudgetBytes += 64 << 10; cfg.Node.Network.BudgetBytes > 64<<20 {
				t.Fatal(cfg.Validate())
			}
		}
		safe, _ := cfg.Node.Safe()
		for class := transport.Timely; class <= transport.Bulk; class++ {
			if frame := node.MaxFrame(cluster)(class); safe.Network.BudgetBytes <= frame {
				t.Errorf("%+v: a queue of %d bytes for %s frames of %d", limits, safe.Network.BudgetBytes, class, frame)
			}
		}
	}
}

// TestExtremesSurviveLeaderFailureOnSockets covers the settings that the virtual cluster does not have: r2, the next
// leader, has the smallest or the largest value of every queue, network, crypto, storage and transfer setting.
func TestExtremesSurviveLeaderFailureOnSockets(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for _, largest := range []bool{false, true} {
		t.Run(fmt.Sprint("largest=", largest), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			replicas := openCluster(t, func(n *config.Node) {
				for _, e := range config.Extremes() {
					if n.ID == 2 && e.Largest == largest && e.Table != "timing" && e.Table != "suspect" {
						e.Set(n)
					}
				}
			})
			submitAndCompare(ctx, t, replicas)
			leader := replicas[2].Status().Leader
			if leader == 2 { // the machine is so busy that the view has changed
				leader = 1
			}
			replicas[leader-1].CloseNow()
			submitAndCompare(ctx, t, slices.Delete(replicas, leader-1, leader))
		})
	}
}

// openCluster starts four replicas on loopback.
func openCluster(t *testing.T, set func(*config.Node)) []*prime.Replica {
	t.Helper()
	c := testcluster.New(t, testcluster.Options{F: 1, Configure: func(c *config.Cluster, _ *config.Node) {
		c.Limits, c.NoReplicaUpdates = smallLimits(), false // a client would avoid a replica that cannot submit
	}})
	return testcluster.Start(c, func(cfg config.Config) (*prime.Replica, error) {
		set(&cfg.Node)
		echo := app.Func(func(r app.Record) []byte { return r.Payload })
		return prime.Open(cfg, echo, prime.WithListeners(c.Listeners(cfg.Node.ID)))
	})
}

// submitAndCompare submits updates at every replica, and compares the digests of their streams.
func submitAndCompare(ctx context.Context, t *testing.T, replicas []*prime.Replica) {
	t.Helper()
	var last prime.Result
	for i := range 5 * len(replicas) {
		var err error
		if last, err = replicas[i%len(replicas)].Submit(ctx, make([]byte, 1<<10)); err != nil {
			t.Fatal(err)
		}
	}
	want, _ := replicas[len(replicas)-1].DigestAt(last.Ordinal)
	for _, r := range replicas {
		if _, err := r.Records(ctx, last.Ordinal); err != nil {
			t.Fatal(err)
		}
		if got, ok := r.DigestAt(last.Ordinal); !ok || got != want {
			t.Errorf("ordinal %d has digest %x at one replica and %x at another", last.Ordinal, got, want)
		}
	}
}
