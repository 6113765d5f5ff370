package cluster

import (
	"errors"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestFalseDecisionsAreRefused: what looks like the decision of a change and has not the votes for it is refused where
// it is submitted, at a replica and at its port for clients, and everything else goes on.
func TestFalseDecisionsAreRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	p := newPlan(t, 1, 0, durableReplicas)
	var all []*prime.Replica
	for id := 1; id <= 4; id++ {
		all = append(all, p.open(t, id, echo))
	}
	running := p.config(t, 1).Cluster
	untrue := reconfig.Decision{Epoch: running.Epoch + 1, Until: reconfig.Forever,
		Votes: []reconfig.Vote{{Replica: 1}, {Replica: 2}, {Replica: 3}}}.Payload()
	if _, err := all[1].Submit(within(t), untrue); !errors.Is(err, prime.ErrFalseDecision) {
		t.Errorf("a replica says %v", err)
	}
	c := newCustomer(t, "hostile")
	if err := c.dial(t, running); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Submit(within(t), untrue); !errors.Is(err, client.ErrBadSignature) {
		t.Errorf("a client hears %v", err)
	}
	if err := c.submit(within(t)); err != nil {
		t.Errorf("its next update: %v", err)
	}
	if err := submitMany(within(t), all[1], "after", 3); err != nil {
		t.Error(err)
	}
}
