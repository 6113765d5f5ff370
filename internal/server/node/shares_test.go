package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// smallLogs is a cluster of durable replicas whose logs may have so many bytes.
func smallLogs(t *testing.T, bytes int) *cluster {
	return newCluster(t, 1, 0, func(cl *config.Cluster, n *config.Node) {
		n.Storage.Mode, n.Storage.MaxBytes = config.StorageDurable, bytes
		cl.Limits.OrdinalWindow, cl.Limits.CheckpointOrdinals = 4, 8
	})
}

// wordy votes for ever later checkpoints. Each vote replaces an earlier one, so its peers must log it.
type wordy struct {
	core.Machine
	said uint64
	next clock.Instant
}

func (m *wordy) Step(now clock.Instant, in core.Input, out *effect.Output) {
	m.Machine.Step(now, in, out)
	if now < m.next {
		return
	}
	m.next = now.Add(20 * time.Millisecond)
	for range 1024 {
		m.said++
		out.Sends = append(out.Sends, effect.Send{To: group.SetOf(1, 2, 3), Class: wire.Bounded,
			Msg: &wire.Checkpoint{Ordinal: 1<<40 + m.said, Digest: wire.Digest{1}}})
	}
}

// TestFloodersShareOfTheLog: a replica that sends what has to be remembered, while nothing is ordered that would
// shorten the logs, fills its share of them and no more, also across restarts; the others order, and when their logs
// have been shortened it is listened to again.
func TestFloodersShareOfTheLog(t *testing.T) { vtime.Test(t, testFloodersShareOfTheLog) }

func testFloodersShareOfTheLog(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const most = 16 << 20
	c := smallLogs(t, most)
	open := func(id int) { c.open(id, new(locked), Options{Check: true, SegmentBytes: 1 << 20}) }
	for id := 1; id <= 3; id++ {
		open(id)
	}
	flooder := c.open(4, new(locked), Options{Wrap: func(_ WrapContext, m core.Machine) core.Machine {
		return &wordy{Machine: m}
	}})
	refused := func(id int) uint64 {
		for _, d := range c.nodes[id-1].Status().Counters.Ignored {
			if d.Peer == 4 && d.Reason == string(reasonShare) {
				return d.Count
			}
		}
		return 0
	}
	full := func() {
		// The limit is short, because each virtual second of this flood is expensive.
		wait.Within(t, 10*time.Second, func() error {
			for id := 1; id <= 3; id++ {
				if n := c.nodes[id-1]; n.Err() == nil && refused(id) < 20 {
					return fmt.Errorf("r%d has a log of %d bytes and refused %d messages",
						id, n.writer.Size(), refused(id))
				}
			}
			return nil
		})
	}
	full()
	c.nodes[0].CloseNow()
	open(1)
	full()
	for id := 1; id <= 3; id++ {
		if n := c.nodes[id-1]; n.Err() != nil || n.writer.Size() > most*3/4 {
			t.Fatalf("r%d: %v, a log of %d bytes", id, n.Err(), n.writer.Size())
		}
	}
	wait.For(t, func() error {
		c.runAll(1, 1)
		if size := c.nodes[0].writer.Size(); size > most/2 {
			return fmt.Errorf("the log of r1 is not shortened: %d bytes; %+v %+v",
				size, c.nodes[0].Status().Checkpoints, c.nodes[0].Status())
		}
		return nil
	})
	if err := flooder.Err(); err != nil {
		t.Error(err)
	}
}

// TestRepeatedUpdates: a client that repeats what has been executed, after its results are forgotten, makes no log
// longer.
func TestRepeatedUpdates(t *testing.T) { vtime.Test(t, testRepeatedUpdates) }

func testRepeatedUpdates(t *testing.T) {
	c := newCluster(t, 1, 0, func(_ *config.Cluster, n *config.Node) { // a truncation would hide the growth
		n.Storage.Mode, n.Storage.MaxBytes = config.StorageDurable, 1<<30
	})
	c.openAll()
	n := c.nodes[0]
	u := c.update(1, make([]byte, 60_000))
	submit := func() {
		outcome, cancel := outcomeOf(n, u)
		defer cancel()
		if err := n.Submit(u); err != nil {
			t.Fatal(err)
		}
		<-outcome
	}
	submit()
	c.settle(1, 1, 2, 3, 4)
	before := n.writer.Size()
	done := n.monitor.Counters().Steps["submit"]
	for range 150 {
		if err := n.Submit(u); err != nil {
			t.Fatal(err)
		}
	}
	wait.For(t, func() error {
		if n.monitor.Counters().Steps["submit"] == done || n.waitingSubmits() > 0 {
			return errors.New("updates wait")
		}
		return nil
	})
	c.runAll(1, 1) // its own request leaves only when all before it is in the log
	c.settle(1, 1, 2, 3, 4)
	if grown := n.writer.Size() - before; grown <= 0 || grown > 150*60_000/10 {
		t.Errorf("the log has grown by %d bytes", grown)
	}
}

func (n *Node) waitingSubmits() int {
	items, _ := n.intake.queue.Load()
	return items
}
