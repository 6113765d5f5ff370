package node

import (
	"crypto/ed25519"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
)

// decideChange starts a single replica whose file operations pass a hook, and submits a reconfiguration.
func decideChange(t *testing.T, hook vfs.Hook) *Node {
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	cfg := c.config(1)
	chain, err := reconfig.OpenChain(cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(vfs.Intercept(cfg.Dir, hook))
	c.hooks.Submit = func(payload string) { _ = c.nodes[0].Submit(c.ownUpdate(1, []byte(payload))) }
	n := c.open(1, new(large), Options{Changes: chain})
	next := cfg.Cluster
	next.Epoch++
	d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Before: cfg.Cluster.Digest(),
		Next: next, Until: time.Now().Add(time.Hour),
		Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{cfg.Key.Public().(ed25519.PublicKey)}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := chain.Keep(d); err != nil {
		t.Fatal(err)
	}
	decision, err := reconfig.NewDecision(cfg.Cluster, d, []reconfig.Vote{reconfig.NewVote(cfg.Key, cfg.Cluster, 1, d)})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Submit(c.ownUpdate(1, decision.Payload())); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestNoSealAtTheEnd: the last checkpoint of an epoch that has ended by a decided change has the state with which the
// next one begins. Survivors cannot go on from that by another change.
func TestNoSealAtTheEnd(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, testNoSealAtTheEnd)
}

func testNoSealAtTheEnd(t *testing.T) {
	n := decideChange(t, func(vfs.Op) (func(), error) { return nil, nil })
	wait.Until(t, "the epoch is over", n.Over)
	if cut, executed := n.Ending().Cut, n.Status().Executed; cut != executed {
		t.Fatalf("it has executed ordinal %d, and the last is %d", executed, cut)
	}
	if made, err := n.Seal(t.Context()); !errors.Is(err, ErrEpochOver) {
		t.Errorf("survivors could go on after ordinal %d: %v", made.Ordinal, err)
	}
	wait.Until(t, "the last checkpoint is stored", n.HasLast)
	if offered := n.Checkpoints().Beyond(0); offered.Ordinal != 0 {
		t.Errorf("a survivor whose log has lost the decision would offer the checkpoint of ordinal %d", offered.Ordinal)
	}
}

// TestEndingIsDurableFirst: while the end of the epoch is being written, the node reports its status. If the write
// fails, the node stops, and the output that depends on it has no effect.
func TestEndingIsDurableFirst(t *testing.T) { vtime.Test(t, testEndingIsDurableFirst) }

func testEndingIsDurableFirst(t *testing.T) {
	var writing atomic.Bool
	release := make(chan struct{})
	n := decideChange(t, func(op vfs.Op) (func(), error) {
		if op.Kind.Mutates() && strings.Contains(op.Path, datadir.EndingFile) {
			writing.Store(true)
			<-release
			return nil, syscall.EIO
		}
		return nil, nil
	})
	wait.Until(t, "the end is being written", writing.Load)
	executed := n.Status().Executed
	close(release)
	<-n.Done()
	if s := n.Status(); !errors.Is(n.Err(), syscall.EIO) || n.Ending().Decided != 0 || s.Ordinal >= executed {
		t.Errorf("error %v, ending %+v, recorded ordinal %d of %d", n.Err(), n.Ending(), s.Ordinal, executed)
	}
}
