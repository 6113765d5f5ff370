package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

func resumeCluster(t *testing.T) *primetest.Cluster[stateless] {
	return primetest.New(t, func(int, string) (stateless, error) { return stateless{echo}, nil },
		primetest.WithConfig(func(c *config.Cluster, _ *config.Node) { c.Auth = config.AuthReplica }))
}

// If f+1 replicas say that an update was executed, and too few have its result, Resume has to end with ErrResultLost.
//
//make:test-long
//make:test-virtual one_has_it
func TestResumeWhenOneReplicaHasTheResult(t *testing.T) {
	skipIfShort(t)
	for name, restarted := range map[string][]int{"none has it": {1, 2, 3, 4}, "one has it": {2, 3, 4}} {
		vtime.Run(t, name, func(t *testing.T) {
			c := resumeCluster(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cfg := client.FromCluster(c.Config(), c.ClientKey())
			cfg.Retry = 100 * time.Millisecond
			conn := testcluster.Dial(t, cfg)
			first, err := conn.Submit(ctx, []byte("pay"))
			if err != nil {
				t.Fatal(err)
			}
			c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=60000"}}) // so that no restart replays it
			for _, id := range restarted {
				c.Restart(id)
				c.WaitConverged()
			}
			ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			p, err := conn.Resume(ctx, first.Seq, []byte("pay"))
			if err == nil {
				_, err = p.Result()
			}
			if !errors.Is(err, client.ErrResultLost) {
				t.Errorf("all replicas run and know that the update was executed: %v", err)
			}
		})
	}
}
