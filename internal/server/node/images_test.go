package node

import (
	"errors"
	"fmt"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestRestartFromImage: replicas whose application has snapshots shorten their logs, and start again from an image of
// the core: count and digest of the stream go on, the application has its state, and the log stays small however long
// the replica runs.
func TestRestartFromImage(t *testing.T) { vtime.Test(t, testRestartFromImage) }

func testRestartFromImage(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, func(cl *config.Cluster, n *config.Node) {
		n.Storage.Mode = config.StorageDurable
		cl.Limits.OrdinalWindow, cl.Limits.CheckpointOrdinals, cl.Limits.CheckpointBytes = 4, 8, 1<<20
	})
	apps := make([]*locked, 4)
	open := func(id int) {
		apps[id-1] = &locked{}
		c.open(id, apps[id-1], Options{Check: true})
	}
	for id := 1; id <= 4; id++ {
		open(id)
	}
	fromImage := 0
	for round := range 4 {
		id := 1 + round%4
		for range 12 {
			c.runAll(20, 1, 2, 3, 4)
		}
		before := c.nodes[id-1].records.Position()
		c.nodes[id-1].CloseNow()
		open(id)
		wait.For(t, func() error { // the core does not announce again the checkpoint that its image has
			if c.nodes[id-1].checkpoints.Newest().Ordinal == 0 {
				return errors.New("the restarted replica serves no stable checkpoint")
			}
			return nil
		})
		c.runAll(10, 1, 2, 3, 4)
		after := c.settle(before.Count, 1, 2, 3, 4) // equal digests and counts
		if after.Ordinal < before.Ordinal {
			t.Errorf("r%d was at %+v and is at %+v", id, before, after)
		}
		wait.For(t, func() error {
			for other := range apps {
				if apps[other].content() != apps[0].content() {
					return fmt.Errorf("the application of r%d has %q", other+1, apps[other].content())
				}
			}
			return nil
		})
		if c.nodes[id-1].loop.start.past.Start.Ordinal > 0 {
			fromImage++
		}
	}
	if fromImage < 3 {
		t.Errorf("%d of 4 starts were from an image", fromImage)
	}
	for id, n := range c.nodes {
		if x := n.wal.Extent(); n.Err() != nil || x.First == 1 && x.Bytes > 40<<20 {
			t.Errorf("r%d: %v; its log is %+v", id+1, n.Err(), x)
		}
	}
}
