package succession

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// TestLaggingApplicationBesideOneFault: the application of r4 pauses once, for longer than its backlog lasts. r3 is the
// only faulty replica. r4 must recover from the checkpoints of r1 and r2, as it does if its core is behind.
//
//make:test-long
func TestLaggingApplicationBesideOneFault(t *testing.T) {
	t.Run("r3 is down", func(t *testing.T) {
		runLagging(t, func(c *mixedCluster) { c.Kill(3) }, func(c *mixedCluster) {
			if err := c.reconfigure(manage.Change{Absent: []int{3}}, 30*time.Second); err != nil {
				c.t.Errorf("the operators cannot reconfigure the cluster without r3: %v", err)
			}
		})
	})
	t.Run("r3 votes for no checkpoint", func(t *testing.T) {
		runLagging(t, func(c *mixedCluster) { c.Attack(3, "no-checkpoints") }, func(c *mixedCluster) {
			_ = c.reconfigure(manage.Change{Absent: []int{4}}, 30*time.Second) // r3 could also rotate its own key
			vtime.Elapse(time.Minute)
			if _, err := c.conn.Submit(c.limit(30*time.Second), []byte("add")); err != nil {
				c.t.Errorf("the cluster has stalled: %v", c.Replica(1).Status().Health.Reasons)
			}
		})
	})
}

func runLagging(t *testing.T, fault, afterwards func(*mixedCluster)) {
	small := primetest.WithConfig(func(c *config.Cluster, n *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 4, 16
		n.Queues.DeliverBytes, n.Queues.WatchBytes = 1<<20, 1<<20 // a 64th of the defaults
	})
	programs := []program{{}, {}, {}, {onStamp: func() { vtime.Elapse(8 * time.Second) }}}
	runMixed(t, programs, func(c *mixedCluster) {
		submit := func(updates int, payload string) {
			for range updates {
				c.submit(payload)
			}
		}
		fault(c)
		submit(20, "add")
		submit(1, "stamp")
		submit(150, strings.Repeat("x", 60_000))
		for range 12 {
			vtime.Elapse(10 * time.Second)
			submit(8, "add")
		}
		if s := c.Replica(4).Status(); s.Health.Condition != prime.HealthOK {
			c.t.Errorf("two minutes after its pause, r4 is %s; it has ordered %d ordinals; stable checkpoint: %d",
				s.State, s.Executed, s.Checkpoints.Stable)
		}
		afterwards(c)
	}, small)
}
