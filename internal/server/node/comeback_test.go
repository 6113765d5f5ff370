package node

import (
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// barred is an application of the engine's way that blocks in Deliver until its channel is closed.
type barred struct {
	locked
	gate chan struct{} // may be nil
}

func (g *barred) Deliver(batch []app.Record) [][]byte {
	if g.gate != nil {
		<-g.gate
	}
	return g.locked.Deliver(batch)
}

func (g *barred) Snapshot() (app.Snapshot, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.saved.Snapshot()
}

func (g *barred) Restore(from io.Reader) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.saved.Restore(from)
}

// TestSlowApplicationComesBack: an application of the engine's way that was given up as too slow takes over the state of a checkpoint and goes
// on, without an operator and without a restart: its replica answers its clients again.
func TestSlowApplicationComesBack(t *testing.T) { vtime.Test(t, testSlowApplicationComesBack) }

func testSlowApplicationComesBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.History, c.Limits.CheckpointOrdinals = 16, 1024, 16
	})
	apps := []*barred{{}, {}, {}, {gate: make(chan struct{})}}
	for i := range apps {
		c.open(i+1, apps[i], Options{Check: true})
	}
	slow := c.nodes[3]
	slow.records.Keep(2000, 16_000) // a test has not the time for as much as settings allow
	wait.For(t, func() error {
		c.runAll(5, 1, 2, 3)
		if s := slow.Status(); s.Application.MissedFrom == 0 || slow.records.Oldest() <= s.Application.MissedFrom {
			return fmt.Errorf("what the application has not been given is still held: %+v", s.Application)
		}
		return nil
	})
	if _, err := c.submit(4, []byte("x")); !errors.Is(err, ErrApplication) {
		t.Errorf("%v, want ErrApplication", err)
	}
	close(apps[3].gate)
	wait.For(t, func() error {
		c.runAll(5, 1, 2, 3) // checkpoints go on
		if s := slow.Status(); s.State != StateRunning || s.Application.Ordinal < s.Ordinal {
			return fmt.Errorf("%s: %+v of %d, %+v, %+v\n%s",
				s.State, s.Application, s.Ordinal, s.Checkpoints, s.Transfer, c.logs[3])
		}
		return nil
	})
	if s := slow.Status(); s.Application.MissedRecords == 0 || s.Checkpoints.Jumps != 0 || s.Checkpoints.Fetched == 0 {
		t.Errorf("it has not taken over a state: %+v, %+v", s.Application, s.Checkpoints)
	}
	slow.records.Keep(2000, 1<<20) // it need not be given up once more
	wait.For(t, func() error {
		if s := slow.State(); s != StateRunning { // it may have been, just before
			c.runAll(5, 1, 2, 3)
			return errors.New(s)
		}
		return nil
	})
	c.runAll(5, 1, 2, 3, 4)
	c.settle(1, 1, 2, 3, 4)
	wait.For(t, func() error {
		if got, want := apps[3].content(), apps[0].content(); got != want {
			return fmt.Errorf("the application of r4 has %d bytes of %d", len(got), len(want))
		}
		return nil
	})
}
