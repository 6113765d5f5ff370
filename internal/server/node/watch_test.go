package node

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
)

// copying is an application that needs long to take hold of its state.
type copying struct{ locked }

func (c *copying) Snapshot() (app.Snapshot, error) {
	<-time.After(5 * time.Second)
	return c.locked.Snapshot()
}

// TestLongSnapshotCall: a checkpoint is not given up while the application is at its snapshot, however long that takes.
func TestLongSnapshotCall(t *testing.T) { vtime.Test(t, testLongSnapshotCall) }

func testLongSnapshotCall(t *testing.T) {
	c := forgetful(t, nil)
	for id := 1; id <= 4; id++ {
		c.open(id, new(copying), Options{Check: true})
	}
	for c.nodes[0].Status().Ordinal <= 16 { // where a checkpoint is due
		c.runAll(1, 1)
	}
	<-time.After(10 * time.Second) // in the world of this test
	for _, n := range c.nodes {
		if s := n.Status().Checkpoints; s.Made == 0 {
			t.Errorf("%s has made none: %+v", n.self, s)
		}
		n.CloseNow()
	}
}
