package cluster

import (
	"fmt"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/threshold/bls"
)

// reconfigure is prime change with the configuration of a replica.
func (o *operators) reconfigure(t *testing.T, at *resident, edits config.Edits) error {
	manager := manage.Cluster{Dir: at.dir, Confirm: func(string, manage.Plan) error { return nil }}
	_, err := manager.Reconfigure(t.Context(), manage.Change{Edits: edits}, o.key)
	return err
}

func TestChangeSucceedsWithoutOwnTransport(t *testing.T) {
	skipIfShort(t)
	vtime.Test(t, func(t *testing.T) {
		p := newPlan(t, 1, 0, quick)
		o, all := p.newOperators(t), p.residents(t)
		edits := config.Edits{Settings: []string{"limits.sessions=20000"}}
		reopen := func(options ...prime.Option) {
			lose(t, all[3])
			all[3].options = options
			all[3].open(t)
			submitRounds(t, all[3], "reopened", 1)
		}
		submitRounds(t, all[3], "before", 1)
		reopen(withOwnLinks(t, p.config(t, 4)))
		wantRefusal(t, o.reconfigure(t, all[0], edits), "r4", "WithTransport")
		submitRounds(t, all[0], "refused", 1)
		reopen()
		if err := o.reconfigure(t, all[0], edits); err != nil {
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
		o := p.newOperators(t)
		var all []*resident
		for i := range 4 {
			r := &resident{name: fmt.Sprint("r", i+1), dir: p.config(t, i+1).Dir, peers: p.peers[i], clients: p.clients[i],
				options: []prime.Option{prime.WithThreshold(bls.Scheme{})}}
			r.open(t)
			all = append(all, r)
		}
		submitRounds(t, all[0], "before", 1)
		edits := config.Edits{Remove: []int{4}, Settings: []string{"f=0", "k=1"}}
		wantRefusal(t, o.reconfigure(t, all[0], edits), "set proof=list")
		submitRounds(t, all[0], "refused", 1)
		edits.Settings = append(edits.Settings, "proof=list")
		if err := o.reconfigure(t, all[0], edits); err != nil {
			t.Fatal(err)
		}
		reachAll(t, all[:3], 2)
		submitRounds(t, all[0], "after", 1)
	})
}
