package cluster

import (
	"errors"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// TestFalseDecisionsAreRefused: what looks like the decision of a change and has not the votes for it is refused where
// it is submitted, at a replica and at its port for clients, and everything else goes on.
func TestFalseDecisionsAreRefused(t *testing.T) { vtime.Test(t, testFalseDecisionsAreRefused) }

func testFalseDecisionsAreRefused(t *testing.T) {
	skipIfShort(t)
	cluster := primetest.New(t, func(int, string) (app.Func, error) { return echo, nil },
		primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Auth = config.AuthReplica }),
		primetest.WithReplicasSubmit(), primetest.WithReplicaOptions(prime.WithChecks()))
	running, r, c := cluster.Config(), cluster.Replica(2), cluster.Client()
	untrue := reconfig.Decision{Epoch: running.Epoch + 1, Until: reconfig.Forever,
		Votes: []reconfig.Vote{{Replica: 1}, {Replica: 2}, {Replica: 3}}}.Payload()
	if _, err := r.Submit(within(t), untrue); !errors.Is(err, prime.ErrFalseDecision) {
		t.Errorf("a replica says %v", err)
	}
	if _, err := c.Submit(within(t), untrue); !errors.Is(err, client.ErrBadSignature) {
		t.Errorf("a client hears %v", err)
	}
	if _, err := c.Submit(within(t), []byte("next")); err != nil {
		t.Errorf("its next update: %v", err)
	}
	if err := submitMany(within(t), r, "after", 3); err != nil {
		t.Error(err)
	}
}
