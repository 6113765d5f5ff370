package node

import (
	"crypto/ed25519"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
)

// TestNoSealAtTheEnd: the last checkpoint of an epoch that has ended by a decided change has the state with which the
// next one begins. Survivors cannot go on from that by another change.
func TestNoSealAtTheEnd(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0, 0, func(_ *config.Cluster, n *config.Node) { n.Storage.Mode = config.StorageDurable })
	cfg := c.config(1)
	chain, err := reconfig.OpenChain(cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	n := c.open(1, new(large), Options{Changes: chain})
	n.OnFill(func() { _ = n.Submit(c.update(1, []byte(host.Filler))) })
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
	if err := n.Submit(c.update(1, decision.Payload())); err != nil {
		t.Fatal(err)
	}
	select {
	case <-n.Over():
	case <-time.After(patience):
		t.Fatalf("the epoch does not end: %s", c.logs[0])
	}
	if cut, executed := n.Ending().Cut, n.Status().Executed; cut != executed {
		t.Fatalf("it has executed ordinal %d, and the last is %d", executed, cut)
	}
	if made, err := n.Seal(t.Context()); !errors.Is(err, ErrEpochOver) {
		t.Errorf("survivors could go on after ordinal %d: %v", made.Ordinal, err)
	}
}
