package overload_test

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

var timeline = flag.Duration("timeline", 0, "print the replicas' warnings, and their queues at this interval")

// cluster is a running cell with its clients.
type cluster struct {
	cell
	t        *testing.T
	files    *testcluster.Cluster
	replicas []*prime.Replica
	counts   machine.Counts
	appDelay atomic.Int64 // see application.delay

	heavy, light callers
	ctx          context.Context // ends with the test
	running      sync.WaitGroup
}

// run starts a cell in virtual time. If slow is not 0, all replicas except that one have twice the speed.
func run(t *testing.T, of cell, slow int, test func(*cluster)) {
	network, disks := memnet.New(), memfs.New("/virtual")
	network.Latency, disks.SegmentBytes = of.delay(), 0
	defer vfs.Mount("/virtual", disks)()
	vtime.TestOn(t, network, func(t *testing.T) {
		c := &cluster{cell: of, t: t, ctx: t.Context()}
		c.files = testcluster.New(t, testcluster.Options{F: (c.n - 1) / 3, Dir: "/virtual/c", Configure: c.configure,
			Clients: 64})
		c.replicas = testcluster.Start(c.files, func(cfg config.Config) (*prime.Replica, error) {
			r := c.resources(1)
			if slow != 0 && slow != cfg.Node.ID {
				r = c.resources(2)
			}
			network.Host(machine.Host(cfg.Node.ID)).SetUplink(r.uplinkBits)
			return c.open(cfg, r)
		})
		c.heavy.payload, c.light.payload = make([]byte, c.resources(1).payloadBytes), []byte("light")
		for i := range 2 * c.n {
			c.heavy.clients = append(c.heavy.clients, c.files.Dial(i%c.n+1))
		}
		c.light.clients = []*client.Client{c.files.Dial(2)}
		t.Cleanup(c.running.Wait)
		if *timeline > 0 {
			c.running.Go(c.printTimeline)
		}
		test(c)
	})
}

func (c cell) configure(shared *config.Cluster, local *config.Node) {
	shared.Limits = c.preset.Limits(c.n)
	if c.auth == config.AuthReplica {
		testcluster.Unsigned(shared, local)
	}
	if c.preset == config.PresetLAN && c.bottleneck == linkBound { // the default rates need over 1 Gbit/s
		unfitted := config.Cluster{F: (c.n - 1) / 3, Rules: 7, Limits: shared.Limits}
		shared.Limits = capacity.Fit(unfitted, capacity.SlowestLAN)
	}
	*local, _ = c.preset.NodeFor(c.n)
	machine.Configure(shared, local)
}

func (c *cluster) open(cfg config.Config, r resources) (*prime.Replica, error) {
	m := machine.New(machine.Speed{CPUFactor: r.cpuFactor, Sync: syncTime, DiskBytes: r.diskBytes}, &c.counts)
	var log *slog.Logger
	if *timeline > 0 {
		log = slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	}
	options := append(m.Options(c.files, cfg.Node.ID), prime.WithLogger(log))
	return prime.Open(cfg, application{r, m, &c.appDelay}, options...)
}

// view returns the highest view of any replica.
func (c *cluster) view() (view uint64) {
	for _, r := range c.replicas {
		view = max(view, r.Status().View)
	}
	return view
}

func (c *cluster) printTimeline() {
	for {
		from := time.Now()
		select {
		case <-c.ctx.Done():
			return
		case <-time.After(*timeline):
		}
		last := since(from)
		heavy, light := c.heavy.endedIn(last), c.light.endedIn(last)
		line := fmt.Sprintf("%s %.0f/s, %d failed, median %v, light %v, view %d, %d duplicates; "+
			"ordinal, KiB to submit/verify/send, application's backlog:", last.to.Format("04:05"), heavy.rate(last),
			len(heavy.errors()), heavy.median(), light.median(), c.view(), c.counts.Dropped.Load()/int64(c.n))
		for _, r := range c.replicas {
			s, unsent := r.Status(), 0
			for _, p := range s.Peers {
				unsent += p.Queued
			}
			line += fmt.Sprintf(" | %d %d/%d/%d %.1fs", s.Executed, s.Queues.SubmitBytes>>10, s.Queues.IngressBytes>>10,
				unsent>>10, s.Work.BacklogS)
		}
		fmt.Fprintln(c.t.Output(), line)
	}
}
