package overload_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// flooder is a core that introduces up to 1,600 updates per second, past its admission control.
type flooder struct {
	core.Machine
	id, size int
	next     clock.Instant
	seq      uint64
}

func (f *flooder) Step(now clock.Instant, in core.Input, out *effect.Output) {
	f.Machine.Step(now, in, out)
	if waiting, _ := f.Machine.(*core.Replica).Pending(); waiting > 0 || now < f.next { // requests keep their size
		return
	}
	f.next = now.Add(time.Duration(f.size) * time.Second / 1600)
	updates := make([]wire.Update, f.size)
	for i := range updates {
		f.seq++
		updates[i] = wire.Update{Client: wire.ClientID{byte(f.id)}, Seq: f.seq}
	}
	f.Machine.Step(now, core.Input{Submit: updates}, out)
}

// flood is a cluster in which f replicas, from first on, submit batches of a size, and clients offer 200 updates/s.
type flood struct {
	n, first, size int
	preset         config.Preset
}

// TestFloodingOrigins checks that f Byzantine origins neither starve nor throttle the clients of the other replicas,
// whose applications execute 500 updates per second.
//
//make:test-long
func TestFloodingOrigins(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const lan, wan = config.PresetLAN, config.PresetWAN
	floods := []flood{{4, 4, 256, lan}, {4, 4, 32, lan}, {4, 4, 1024, lan}, {4, 1, 32, lan}, {7, 6, 160, lan},
		{4, 4, 160, wan}}
	if !*everyCell {
		floods = floods[:1]
	}
	for _, f := range floods {
		t.Run(fmt.Sprintf("n%d-%s-r%d-%d", f.n, f.preset, f.first, f.size), func(t *testing.T) {
			network := memnet.New()
			network.Latency = cell{preset: f.preset}.delay()
			defer vfs.Mount("/virtual", memfs.New("/virtual"))()
			vtime.TestOn(t, network, f.check)
		})
	}
}

func (f flood) check(t *testing.T) {
	c := &cluster{cell: cell{f.n, f.preset, config.AuthReplica, applicationBound}, t: t, ctx: t.Context()}
	faulty := (f.n - 1) / 3
	c.files = testcluster.New(t, testcluster.Options{F: faulty, Dir: "/virtual/c", Configure: c.configure})
	c.replicas = testcluster.Start(c.files, func(cfg config.Config) (*prime.Replica, error) {
		id := cfg.Node.ID
		if id < f.first || id >= f.first+faulty {
			return c.open(cfg, resources{execute: 2 * time.Millisecond})
		}
		return c.openWrapped(cfg, func(_ node.WrapContext, m core.Machine) core.Machine {
			return &flooder{Machine: m, id: id, size: f.size, next: clock.Instant(2 * time.Second)}
		})
	})
	t.Cleanup(c.running.Wait)
	c.heavy.clients = append(c.heavy.clients, c.files.Dial(2), c.files.Dial(3))
	if *timeline > 0 {
		c.running.Go(c.printTimeline)
	}
	const offered = 200.0
	first := c.offer(offered, 10*time.Second)
	second := c.offer(offered, 20*time.Second)
	rate, median := c.heavy.throughput(second), c.heavy.endedIn(second).median()
	failed := len(c.heavy.endedIn(since(first.from)).errors())
	t.Logf("%.0f updates per second, median %v, %d failed, view %d", rate, median, failed, c.view())
	if rate < 0.9*offered || median > 2*c.lightLimit() || failed > 0 {
		t.Errorf("want 90%% of %.0f updates per second, a median of at most %v, and no failure", offered, 2*c.lightLimit())
	}
}
