package succession

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/manage"
)

// TestBackupChecksTheRepair follows docs/operate/recover-cluster.md, but r3 and r4 still run the faulty program. Step 8
// says that the backup "succeeds only if a quorum has equal states".
func TestBackupChecksTheRepair(t *testing.T) {
	runMixed(t, []program{{}, {}, {encoding: 1}, {encoding: 1}}, func(c *mixedCluster) {
		c.submit("add")
		if c.backup(time.Minute) == nil {
			c.t.Fatal("the states do not differ")
		}
		vtime.Elapse(2 * time.Second)
		for _, id := range c.IDs() {
			c.Kill(id)
			defer c.Kill(id) // the states still differ
		}
		c.Restart(1)
		c.Restart(2)
		vtime.Elapse(10 * time.Second)
		c.must(c.reconfigure(manage.Change{Survivors: true, From: 1, Absent: []int{3, 4}}, time.Minute))
		for _, id := range []int{3, 4} {
			c.Restart(id)
			vtime.Elapse(30 * time.Second)
		}
		if c.backup(time.Minute) != nil {
			return
		}
		for _, id := range c.IDs() {
			c.t.Logf("r%d is %s, has made %d checkpoints in this epoch, and warns %q", id, c.condition(id),
				c.Replica(id).Status().Checkpoints.Made, c.warning(id, health.StatesDiffer))
		}
		c.submit("add")
		c.t.Errorf("the backup has succeeded, although the snapshots differ 2:2; after one update: %v",
			c.backup(time.Minute))
	})
}
