package overload_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// delayingLeader is a cluster with the preset wan and unlimited resources, whose leader r1 stays within its limit.
type delayingLeader struct {
	roundTrip, delay time.Duration
	uplink           capacity.Uplink // to which the rates are fitted
}

func (d delayingLeader) run(t *testing.T, test func(*cluster)) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	strategy, err := shape.Parse(fmt.Sprintf("delay,kinds=PRE-PREPARE,time=%v drop,kinds=PRE-PREPARE,peers=3+4 "+
		"drop,kinds=PREPARE+COMMIT+PO-ACK+PO-SUMMARY", d.delay))
	if err != nil {
		t.Fatal(err)
	}
	network := memnet.New()
	network.Latency = d.roundTrip / 2
	defer vfs.Mount("/virtual", memfs.New("/virtual"))()
	vtime.TestOn(t, network, func(t *testing.T) {
		c := &cluster{cell: cell{4, config.PresetWAN, config.AuthReplica, applicationBound}, t: t, ctx: t.Context()}
		c.files = testcluster.New(t, testcluster.Options{F: 1, Dir: "/virtual/c",
			Configure: func(shared *config.Cluster, local *config.Node) {
				c.configure(shared, local)
				shared.Limits = capacity.FitUnpaced(config.Cluster{F: 1, Rules: 7, Limits: shared.Limits}, d.uplink)
			}})
		c.replicas = testcluster.Start(c.files, func(cfg config.Config) (*prime.Replica, error) {
			if cfg.Node.ID != 1 {
				return c.open(cfg, resources{})
			}
			return c.openWrapped(cfg, func(w node.WrapContext, m core.Machine) core.Machine {
				return shape.New(shape.Seat{Core: m.(*core.Replica), Correct: w.Group.Others(w.Self), Sign: w.Sign,
					Rand: rand.New(rand.NewPCG(1, 2)), Config: core.Config{Self: w.Self, Group: w.Group}}, strategy)
			})
		})
		t.Cleanup(c.running.Wait)
		c.heavy.payload = make([]byte, 300)
		vtime.Elapse(5 * time.Second)
		c.makeLeader(network, 1)
		// The leader stays in its view only while r2 reports a short turnaround. If r1 started late, r2 has measured a
		// long one, which counts for up to two windows.
		local, _ := c.preset.NodeFor(c.n)
		vtime.Elapse(2 * local.Suspect.Window)
		test(c)
	})
}

// openWrapped opens a Byzantine replica with unlimited resources.
func (c *cluster) openWrapped(cfg config.Config,
	wrap func(node.WrapContext, core.Machine) core.Machine) (*prime.Replica, error) {
	cfg.Node.Storage.Mode = config.StorageEphemeral
	instant := machine.New(machine.Speed{}, new(machine.Counts))
	return prime.Open(cfg, application{machine: instant, delay: &c.appDelay}, prime.WithLogger(nil),
		prime.WithoutControlSocket(), instant.Scheme(c.files), prime.WithListeners(c.files.Listeners(cfg.Node.ID)),
		intercept.Core(wrap))
}

// wantPromptAdmission offers a load to r3. It must admit the load itself, and all calls must end within its bound.
func (c *cluster) wantPromptAdmission(rate float64, d time.Duration) {
	for range 4 { // one client has at most 1,024 calls in flight
		c.heavy.clients = append(c.heavy.clients, c.files.Dial(3))
	}
	p := c.offer(rate, d)
	c.running.Wait()
	all, s := c.heavy.begunIn(p), c.replicas[2].Status()
	if c.leader() != 1 || s.Updates.BoundMS == nil {
		c.t.Fatalf("the leader was replaced, or the bound is unknown (view %d)", s.View)
	}
	longest, bound := time.Duration(0), time.Duration(*s.Updates.BoundMS)*time.Millisecond
	for _, one := range all {
		longest = max(longest, one.length())
	}
	c.t.Logf("the longest call took %v, and the bound is %v; %+v", longest, bound, s.Admission)
	if failed := len(all.errors()); longest > bound || failed > 0 || s.Admission.Refused > 0 {
		c.t.Errorf("want all calls to succeed within the bound, without a refusal; %d failed", failed)
	}
}
