package node

import (
	"fmt"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/memory"
)

// TestClockLeads: summaries show how far a peer's clock is ahead or behind, whatever their way took, and those that are
// repeated while nothing is ordered show nothing.
func TestClockLeads(t *testing.T) {
	t.Parallel()
	for _, lead := range []time.Duration{time.Hour, 3 * time.Second, -3 * time.Second} {
		var a ages
		now, clock := time.Unix(1_800_000_000, 0), &a.clocks[2]
		hear := func(number uint64, made time.Time, way time.Duration) {
			clock.heard(&wire.Summary{Number: number, Time: made.Add(lead).UnixNano()}, made.Add(way))
		}
		hear(7, now.Add(-time.Hour), time.Hour) // made long before this replica started
		for i := range 12 {
			now = now.Add(time.Second)
			hear(uint64(8+i), now, time.Duration(1+i%3)*time.Millisecond)
			hear(uint64(8+i), now, 500*time.Millisecond)
		}
		want := ClockLead{Peer: 3, LeadS: (lead - time.Millisecond).Seconds()}
		if got := a.leads(); len(got) != 1 || got[0] != want {
			t.Errorf("%+v, want %+v", got, want)
		}
		hear(19, now, 100*clockWindow)
		if got := a.leads(); got[0] != want {
			t.Errorf("after a repetition: %+v, want %+v", got, want)
		}
	}
}

// slowLog is a log whose disk takes so long for a commit.
type slowLog struct {
	storage.Log
	takes time.Duration
}

func (l slowLog) Commit(records []storage.Record) error {
	<-time.After(l.takes)
	return l.Log.Commit(records)
}

// TestSlowCommitsAreMeasured: what the disk took is what Ages says, in a world whose clock is the test's.
func TestSlowCommitsAreMeasured(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var a ages
		log := timed{slowLog{memory.New(0), 70 * time.Millisecond}, &a.commits}
		for range 3 {
			if err := log.Commit([]storage.Record{{Kind: 1}}); err != nil {
				t.Fatal(err)
			}
		}
		if got := a.commits.snapshot(); len(got) != 1 || got[0] != (Bucket{Below: 1 << 27, Count: 3}) {
			t.Errorf("three commits of 70 ms are %+v", got)
		}
		if total := time.Duration(a.commits.total.Load()); total != 210*time.Millisecond {
			t.Errorf("together they took %s", total)
		}
	})
}

// TestAges: a durable replica says how its disk does, and when a checkpoint became stable.
func TestAges(t *testing.T) {
	c := forgetful(t, func(n *config.Node) { n.Storage.Mode = config.StorageDurable })
	c.openAll()
	n := c.nodes[0]
	start := float64(n.started.UnixNano()) / 1e9
	if got := n.Status().Ages; got.Stable != start || got.Quorum != 3 || got.DeliverBytes == 0 ||
		got.BehindOrdinals != 2*16 || got.Clocks == nil {
		t.Errorf("at the start: %+v", got)
	}
	await(t, func() string {
		c.runAll(20, 1, 2, 3, 4)
		if got := n.Status(); got.Ages.Stable <= start || got.Ages.Commits.Nanos == 0 || len(got.Ages.Commits.Times) == 0 {
			return fmt.Sprintf("at ordinal %d: %+v", got.Ordinal, got.Ages)
		}
		return ""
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
	var a ages
	before = processorTime(b)
	for range rounds {
		begun := time.Now()
		a.commits.add(time.Since(begun))
	}
	commit := processorTime(b) - before
	before = processorTime(b)
	for i := range uint64(rounds) {
		a.clocks[0].heard(&wire.Summary{Number: i + 1}, time.Now())
	}
	message := processorTime(b) - before // as if every message were a summary
	u := newUpdates()
	executed := []effect.Delivery{{Updates: make([]wire.Update, 1), Origins: []group.ID{1}}}
	before = processorTime(b)
	for i := range uint64(rounds) {
		executed[0].Updates[0].Seq = i
		u.accept(wire.ClientID{}, i)
		u.execute(1, executed)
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
