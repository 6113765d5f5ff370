package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// faulty is an application that adds something to its state while it has a defect.
type faulty struct {
	locked
	defect *atomic.Bool
}

func (f *faulty) Deliver(batch []app.Record) [][]byte {
	results := f.locked.Deliver(batch)
	if f.mu.Lock(); f.defect.Load() && len(results[0]) > 0 {
		f.state = append(f.state, '!')
	}
	f.mu.Unlock()
	return results
}

func (f *faulty) Snapshot() (app.Snapshot, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.saved.Snapshot()
}

// TestContradictedState: a replica whose state f+1 others contradicted stops, and never restores that state: it takes
// over theirs. If they contradict what it makes of that, too, it does not start before somebody has looked after the
// application.
func TestContradictedState(t *testing.T) { vtime.Test(t, testContradictedState) }

func testContradictedState(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, 1, 0, func(c *config.Cluster, n *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 16, 16
		n.Storage.Mode = config.StorageDurable
	})
	right := new(locked)
	c.open(1, right, Options{Check: true})
	for id := 2; id <= 3; id++ {
		c.open(id, new(locked), Options{Check: true})
	}
	var defect atomic.Bool
	var latest *faulty
	start := func() *Node {
		latest = &faulty{defect: &defect}
		return c.open(4, latest, Options{Check: true})
	}
	stops := func(n *Node) {
		t.Helper()
		wait.For(t, func() error {
			c.runAll(5, 1, 2, 3)
			select {
			case <-n.Done():
				return nil
			default:
				return errors.New("the replica does not notice that its state is wrong: " + n.State())
			}
		})
	}
	equal := func(n *Node, trust string) {
		t.Helper()
		wait.For(t, func() error {
			c.runAll(5, 1, 2, 3)
			if s := n.State(); s != StateRunning {
				return errors.New(s + c.logs[3].String())
			}
			text, err := os.ReadFile(filepath.Join(c.Dir, "r4", recovery.RecordFile))
			if err != nil || !strings.Contains(string(text), trust) {
				return fmt.Errorf("%s, %v", text, err)
			}
			return nil
		})
		c.settle(1, 1, 2, 3, 4)
		wait.For(t, func() error {
			if got, want := latest.content(), right.content(); got != want {
				return fmt.Errorf("the state has %d bytes, and should have %d", len(got), len(want))
			}
			return nil
		})
	}
	defect.Store(true)
	stops(start())
	defect.Store(false)
	n := start()
	equal(n, `"sound"`) // others agree with a state that it has made since
	defect.Store(true)
	stops(n)
	stops(start()) // and again, although it has gone on from theirs
	if _, err := openNode(c.config(4), latest, Options{Transport: new(deaf)}); !errors.Is(err, recovery.ErrDiffers) ||
		!strings.Contains(err.Error(), recovery.DownFile) {
		t.Fatalf("%v, want ErrDiffers and the file that says more", err)
	}
	defect.Store(false)
	if err := os.Remove(filepath.Join(c.Dir, "r4", recovery.DownFile)); err != nil {
		t.Fatal(err)
	}
	equal(start(), `"sound"`)
}
