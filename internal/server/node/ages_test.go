package node

import (
	"fmt"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestAges: a durable replica says how its disk does, and when a checkpoint became stable.
func TestAges(t *testing.T) { vtime.Test(t, testAges) }

func testAges(t *testing.T) {
	c := forgetful(t, func(n *config.Node) { n.Storage.Mode = config.StorageDurable })
	t.Cleanup(vfs.Intercept(filepath.Join(c.ReplicaDir(1), LogFolder), func(op vfs.Op) (func(), error) {
		if op.Kind == vfs.KindSync {
			<-time.After(time.Millisecond) // otherwise a commit takes no virtual time
		}
		return nil, nil
	}))
	c.openAll()
	n := c.nodes[0]
	start := float64(n.monitor.Started().UnixNano()) / 1e9
	if got := n.Status().Ages; got.Stable != start || got.Quorum != 3 || got.DeliverBytes == 0 ||
		got.BehindOrdinals != 2*16 || got.Clocks == nil {
		t.Errorf("at the start: %+v", got)
	}
	wait.For(t, func() error {
		c.runAll(20, 1, 2, 3, 4)
		if got := n.Status(); got.Ages.Stable <= start || got.Ages.Commits.Nanos == 0 || len(got.Ages.Commits.Times) == 0 {
			return fmt.Errorf("at ordinal %d: %+v", got.Ordinal, got.Ages)
		}
		return nil
	})
}

// BenchmarkAges measures what Ages costs an update: the processor time of a cluster of four, all in this process, for
// an update, and the share of it that measuring commits, clocks and updates takes.
func BenchmarkAges(b *testing.B) {
	c := newCluster(b, 1, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	c.openAll()
	c.runAll(100, 1, 2, 3, 4)
	before := processorTime(b)
	b.ResetTimer()
	c.runAll(b.N/4+1, 1, 2, 3, 4)
	b.StopTimer()
	used := processorTime(b) - before
	var commits, messages uint64
	for _, n := range c.nodes {
		s := n.Status()
		for _, t := range s.Ages.Commits.Times {
			commits += t.Count
		}
		messages += s.Counters.Steps["timely"] + s.Counters.Steps["bounded"] + s.Counters.Steps["recon"]
	}

	const rounds = 100_000
	u, cfg := monitor.NewUpdates(), c.config(1)
	m := monitor.New(monitor.Options{Config: cfg, Shared: c.nodes[0].shared, Updates: u})
	summary := new(wire.Summary)
	envs, by := []*wire.Envelope{wire.NewEnvelope(wire.Header{Sender: 2}, summary)}, []group.ID{2}
	before = processorTime(b)
	for range rounds {
		begun := time.Now()
		m.Step(monitor.InputTick, time.Since(begun)) // as much work as timing a commit
	}
	commit := processorTime(b) - before
	before = processorTime(b)
	for i := range uint64(rounds) {
		summary.Number = i + 1
		m.Heard(envs, by)
	}
	message := processorTime(b) - before // as if every message were a summary
	executed := []effect.Delivery{{Updates: make([]wire.Update, 1), Origins: []group.ID{1}}}
	before = processorTime(b)
	for i := range uint64(rounds) {
		executed[0].Updates[0].Seq = i
		u.Accept(wire.ClientID{}, i)
		m.Executed(executed)
	}
	update := processorTime(b) - before
	spent := (float64(commits)*float64(commit) + float64(messages)*float64(message) +
		float64(b.N)*float64(update)) / rounds
	b.ReportMetric(float64(used.Nanoseconds())/1e3/float64(b.N), "cpu-us/update")
	b.ReportMetric(100*spent/float64(used), "ages-%")
}

// processorTime is what this process has used.
func processorTime(tb testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
