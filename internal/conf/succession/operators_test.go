package succession_test

import (
	"crypto/ed25519"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// forceAlone completes a forced reconfiguration that leaves only r1.
func (h *timeline) forceAlone() {
	c := reconfig.Change{Cluster: h.current.ID, Epoch: h.current.Epoch + 1, Before: h.current.Digest(), Next: h.current,
		Until: time.Now(), Operators: h.operators,
		Survivors: &reconfig.Survivors{Ordinal: 7, Newest: 7, Digest: [32]byte{1}, Form: reconfig.FormOf(h.current)}}
	c.Next.Epoch, c.Next.F, c.Next.Replicas = c.Epoch, 0, slices.Clone(c.Next.Replicas[:1])
	d, key, err := reconfig.NewForced(c, [32]byte{1})
	if err != nil {
		h.t.Fatal(err)
	}
	h.begin(d.WithCompletion(key.Complete()), nil)
}

func (h *timeline) searchWithOperators() succession.Search {
	s, operators := h.search(), h.operators
	s.Operators = &operators
	return s
}

func TestCompletionNeedsTrustedOperators(t *testing.T) {
	onTimeline(t, "the anchor's operators", func(h *timeline) {
		h.change(moreSessions)
		h.forceAlone()
		h.serve(1).ledger = new(succession.Ledger)
		h.wantCurrent(h.searchWithOperators())
	})
	onTimeline(t, "the operators of an abandoned change", func(h *timeline) {
		s, leaked := h.searchWithOperators(), reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{h.newKey()}}
		h.serve(2, 3)
		h.change(func(c *reconfig.Change) { c.Operators = leaked })
		h.operators = leaked
		h.forceAlone()
		h.serve(1).ledger = new(succession.Ledger)
		if _, err := s.Next(h.t.Context()); !errors.Is(err, succession.ErrCurrent) {
			h.t.Errorf("the search returned %v, want ErrCurrent", err)
		}
	})
}

// r2 confirms only the first change. The search still needs the operators to verify the second one.
func TestFindKeepsOperators(t *testing.T) {
	onTimeline(t, "a replica withholds the last change", func(h *timeline) {
		h.change(moreSessions)
		h.serve(2)
		h.forceAlone()
		h.serve(1).delay = 100 * time.Millisecond
		h.eachPeer(func(p *fakePeer) { p.ledger = new(succession.Ledger) })
		h.wantCurrent(h.searchWithOperators())
	})
}
