package node

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TestLongWithoutQuorum: while two of four replicas are away nothing is executed, and the others remember what they
// say to each other. Their logs are shortened all the same, however long that lasts, and when a quorum is back it
// orders. Pings are short here, so that weeks become seconds.
func TestLongWithoutQuorum(t *testing.T) { vtime.Test(t, testLongWithoutQuorum) }

func testLongWithoutQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	dir := t.TempDir()
	t.Cleanup(vfs.Mount(dir, memfs.New(dir))) // the test syncs its logs thousands of times
	configure := func(cl *config.Cluster, n *config.Node) {
		n.Storage.Mode, n.Storage.MaxBytes = config.StorageDurable, 16<<20
		cl.Limits.OrdinalWindow, cl.Limits.CheckpointOrdinals = 4, 8
		cl.Rules = 3 // under later rules idle replicas remember nothing, and those that wait remember less
	}
	c := newClusterWith(t, testcluster.Options{F: 1, Dir: filepath.Join(dir, "cluster"), Configure: configure})
	c.timing = func(t *core.Timing) { t.Suspect.Ping, t.Suspect.Check = 2*time.Millisecond, time.Millisecond }
	open := func(id int) { c.open(id, new(locked), Options{SegmentBytes: 1 << 18}) }
	for id := 1; id <= 3; id++ {
		open(id)
	}
	c.runAll(20, 1, 2, 3)
	c.nodes[2].CloseNow()
	executed := c.nodes[0].Status().Executed
	first := c.nodes[0].wal.Extent().First
	for _, n := range c.nodes[:2] {
		// The log must be shortened before it is half full. Only the wait for its next record has a time limit.
		for x := n.wal.Extent(); x.First <= first+300; x = n.wal.Extent() {
			if n.Err() != nil || x.Bytes > 8<<20 {
				t.Fatalf("%s: %v, its log is %+v", n.self, n.Err(), x)
			}
			wait.For(t, func() error {
				if n.Err() == nil && n.wal.Extent() == x {
					return fmt.Errorf("the log of %s stays at %+v", n.self, x)
				}
				return nil
			})
		}
	}
	if now := c.nodes[0].Status().Executed; now > executed+16 {
		t.Errorf("ordinal %d was executed after %d, without a quorum", now, executed)
	}
	open(3)
	c.runAll(5, 1, 2, 3)
	c.settle(1, 1, 2, 3)
}
