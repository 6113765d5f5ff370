package succession

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/manage"
)

// TestDisputeOutlastsAMissedEpoch: r4 is outvoted, misses an ordinary change, and returns with the same faulty program.
// Only a quorum's confirmation may end its dispute, even if the cluster once had a forced change.
//
//make:test-long
func TestDisputeOutlastsAMissedEpoch(t *testing.T) {
	for _, everForced := range []bool{false, true} {
		t.Run(fmt.Sprint("earlier forced change=", everForced), func(t *testing.T) {
			runMixed(t, make([]program, 4), func(c *mixedCluster) {
				if c.submit("add"); everForced {
					c.repair()
				}
				c.programs[3].encoding = 1
				c.latent.Store(true) // or r4 would refuse the checkpoint that it cannot reproduce
				c.Restart(4)
				c.WaitConverged()
				c.latent.Store(false)
				c.Kill(3)
				c.submit("add")
				_ = c.backup(8 * time.Second) // it only makes a checkpoint due
				if c.warning(4, health.StatesDiffer) == "" {
					c.t.Fatal("r4 is not disputed")
				}
				c.Kill(4)
				c.Restart(3)
				vtime.Elapse(10 * time.Second)
				c.must(c.reconfigure(manage.Change{Absent: []int{4}}, time.Minute))
				c.Restart(4)
				defer c.Kill(4)
				if vtime.Elapse(2 * time.Minute); c.Replica(4).Err() == nil && c.warning(4, health.StatesDiffer) == "" {
					c.t.Errorf("r4 is %s without a warning, and has made %d checkpoints since its dispute", c.condition(4),
						c.Replica(4).Status().Checkpoints.Made)
				}
			})
		})
	}
}
