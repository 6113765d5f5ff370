package node

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
)

// barred is an application of the engine's way that stands still while its gate is closed.
type barred struct {
	locked
	gate sync.Mutex
}

func (g *barred) Deliver(batch []app.Record) [][]byte {
	g.gate.Lock()
	defer g.gate.Unlock()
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
func TestSlowApplicationComesBack(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newCluster(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.History, c.Limits.CheckpointOrdinals = 16, 1024, 16
	})
	apps := make([]*barred, 4)
	for i := range apps {
		apps[i] = new(barred)
		c.open(i+1, apps[i], Options{Check: true})
	}
	slow := c.nodes[3]
	slow.records.Keep(2000, 16_000) // a test has not the time for as much as settings allow
	apps[3].gate.Lock()
	await(t, func() string {
		c.runAll(5, 1, 2, 3)
		if s := slow.Status(); s.Application.MissedFrom == 0 || slow.records.Oldest() <= s.Application.MissedFrom {
			return fmt.Sprintf("what the application has not been given is still held: %+v", s.Application)
		}
		return ""
	})
	if _, err := c.submit(4, []byte("x")); !errors.Is(err, ErrApplication) {
		t.Errorf("%v, want ErrApplication", err)
	}
	apps[3].gate.Unlock()
	await(t, func() string {
		c.runAll(5, 1, 2, 3) // checkpoints go on
		if s := slow.Status(); s.State != StateRunning || s.Application.Ordinal < s.Ordinal {
			return fmt.Sprintf("%s: %+v of %d, %+v, %+v\n%s", s.State, s.Application, s.Ordinal, s.Checkpoints, s.Transfer, c.logs[3])
		}
		return ""
	})
	if s := slow.Status(); s.Application.MissedRecords == 0 || s.Checkpoints.Jumps != 0 || s.Checkpoints.Fetched == 0 {
		t.Errorf("it has not taken over a state: %+v, %+v", s.Application, s.Checkpoints)
	}
	slow.records.Keep(2000, 1<<20) // it need not be given up once more
	await(t, func() string {
		if s := slow.State(); s != StateRunning { // it may have been, just before
			c.runAll(5, 1, 2, 3)
			return s
		}
		return ""
	})
	c.runAll(5, 1, 2, 3, 4)
	c.settle(1, 1, 2, 3, 4)
	await(t, func() string {
		if got, want := apps[3].content(), apps[0].content(); got != want {
			return fmt.Sprintf("the application of r4 has %d bytes of %d", len(got), len(want))
		}
		return ""
	})
}
