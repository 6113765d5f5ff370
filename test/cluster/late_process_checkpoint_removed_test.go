package cluster

import (
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestProcessAttachesAfterAFetch: r4 returns after an outage and fetches a checkpoint. Its application, which stores
// nothing, starts a little later. The replica must give it a state, and must not stop.
//
//make:test-long
func TestProcessAttachesAfterAFetch(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c, _ := startPairs[savedHeadcount](t, newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
			frequentCheckpoints(config.NewestRules)(c, n)
			c.Limits.History = 16
		}))
		load := func(updates int) {
			for range updates {
				c.submit(0)
				vtime.Elapse(50 * time.Millisecond)
			}
		}
		load(20)
		c.stop(3)
		load(60)
		c.openSocket(3)
		load(60)
		if s := c.all[3].Status(); s.Checkpoints.Jumps == 0 {
			t.Fatalf("r4 has not fetched a checkpoint: %+v", s.Checkpoints)
		}
		c.serve(3, new(savedHeadcount), app.Position{})
		vtime.Elapse(10 * time.Second)
		if err := c.all[3].Err(); err != nil {
			t.Errorf("r4 has stopped: %v", err)
			c.openSocket(3) // a restart must at least succeed
			c.serve(3, new(savedHeadcount), app.Position{})
		}
		c.submit(3)
	})
}
