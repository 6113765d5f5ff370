package cluster

import (
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/threshold/bls"
)

// tryChange is prime change.
func (p *plan) tryChange(t *testing.T, edits config.Edits) error {
	_, err := p.manager().Reconfigure(t.Context(), manage.Change{Edits: edits}, p.key)
	return err
}

func TestChangeSucceedsWithoutOwnTransport(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, func(t *testing.T) {
		p, all := startPlan(t, 1, 0, quick)
		edits := config.Edits{Settings: []string{"limits.sessions=20000"}}
		reopen := func(options ...prime.Option) {
			lose(t, all[3])
			all[3].options = options
			all[3].open(t)
			submitRounds(t, all[3], "reopened", 1)
		}
		submitRounds(t, all[3], "before", 1)
		reopen(withOwnLinks(t, p.Load(4)))
		wantRefusal(t, p.tryChange(t, edits), "r4", "WithTransport")
		submitRounds(t, all[0], "refused", 1)
		reopen()
		if err := p.tryChange(t, edits); err != nil {
			t.Fatal(err)
		}
		reachAll(t, all, 2)
		submitRounds(t, all[3], "after", 1)
	})
}

// Key shares are valid for one f and k. The remedy is part of the change.
func TestChangeSucceedsWithoutKeyShares(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, func(t *testing.T) {
		p := newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) { quick(c, n); c.Proof = config.ProofBLS })
		for _, r := range p.all {
			r.options = []prime.Option{prime.WithThreshold(bls.Scheme{})}
		}
		all := p.residents(t)
		submitRounds(t, all[0], "before", 1)
		edits := config.Edits{Remove: []int{4}, Settings: []string{"f=0", "k=1"}}
		wantRefusal(t, p.tryChange(t, edits), "set proof=list")
		submitRounds(t, all[0], "refused", 1)
		edits.Settings = append(edits.Settings, "proof=list")
		if err := p.tryChange(t, edits); err != nil {
			t.Fatal(err)
		}
		reachAll(t, all[:3], 2)
		submitRounds(t, all[0], "after", 1)
	})
}
