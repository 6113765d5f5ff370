package receipt_test

import (
	"errors"
	"testing"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/receipt"
)

// TestBackwardRules verifies a receipt of the first epoch with later files, through one change that the trusted
// operator has signed. Under rules 6, a configuration does not name the change that began it.
func TestBackwardRules(t *testing.T) {
	t.Parallel()
	h := historyAt(6).replace(2, "n2", "alice").replace(3, "n3", "alice")
	foreign := historyAt(6)
	foreign.epochs[0].ID[0]++
	unchanged := func(*reconfig.Change) {}
	for name, x := range map[string]struct {
		past    *history
		trusted int
		edit    func(*reconfig.Change)
		want    error
	}{
		"the true change":      {historyAt(6), 2, unchanged, nil},
		"another result":       {historyAt(6), 2, func(c *reconfig.Change) { c.Next.Limits.Sessions++ }, receipt.ErrChain},
		"from another cluster": {foreign, 2, unchanged, receipt.ErrChain},
		"across two epochs":    {historyAt(6), 3, unchanged, receipt.ErrChain},
		"an invalid reset": {historyAt(6), 2, func(c *reconfig.Change) {
			c.Reset, c.Operators = new(reconfig.Reset), reconfig.Operators{}
		}, receipt.ErrChain},
	} {
		r, trust := h.receipt(1, 1, "r1", "r2"), h.trust(x.trusted)
		x.past.change("alice", func(c *reconfig.Change) {
			c.Cluster, c.Epoch, c.Next = trust.Cluster.ID, trust.Cluster.Epoch, trust.Cluster
			x.edit(c)
		})
		r.Configuration, r.Changes = &x.past.epochs[0], x.past.all()
		if v, err := verify(r, trust); !errors.Is(err, x.want) {
			t.Errorf("%s: %+v, %v", name, v, err)
		}
	}
	two := h.trust(2)
	two.Operators, two.Quorum = append(two.Operators, public("bob")), 2
	if v, err := verify(h.receipt(1, 1, "r1", "r2"), two); !errors.Is(err, receipt.ErrChain) {
		t.Errorf("one of two required operators: %+v, %v", v, err)
	}
}
