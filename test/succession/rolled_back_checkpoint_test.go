package succession

import (
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// r3 has a checkpoint that a forced change rolls back, and returns only in the epoch after that change. It must write
// the checkpoints of lower ordinals there.
func TestRolledBackCheckpointOfMissedEpoch(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		submit := func(id, updates int) {
			for range updates {
				_, err := c.Replica(id).Submit(t.Context(), []byte("add"))
				c.must(err)
			}
		}
		submit(1, 3)
		c.keepOnly(1)
		c.Kill(1)
		for id := 2; id <= 4; id++ {
			c.Restart(id)
		}
		submit(3, 80)
		for id := 2; id <= 4; id++ {
			c.Kill(id)
		}
		c.Restart(1)
		vtime.Elapse(5 * time.Second)
		c.force(manage.Change{Absent: []int{2, 3}, Edits: sized(0, 1)})
		rollBack := func(id int) {
			c.Restart(id)
			vtime.Elapse(20 * time.Second)
			c.wantStopped(prime.ErrGivenUp, id)
			c.Restart(id)
			vtime.Elapse(5 * time.Second)
		}
		changeWithout := func(id int, setting string) {
			change := settingChange(setting)
			change.Absent = []int{id}
			c.must(vfs.Remove(changeFile))
			manager, _ := c.sign(change)
			_, err := manager.Submit(c.limit(time.Minute), changeFile)
			c.must(err)
		}
		rollBack(2)
		changeWithout(3, "limits.sessions=2000")
		rollBack(3)
		c.Kill(2) // the last checkpoint of the epoch now needs r3
		changeWithout(2, "limits.sessions=3000")
		c.Wait("r3 to enter epoch 4", func() bool { return c.Replica(3).Status().Epoch == 4 })
		c.wantCount(c.Client(), 3)
	}, primetest.WithReplicasSubmit(), primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		c.Limits.OrdinalWindow, c.Limits.CheckpointOrdinals = 4, 8
	}))
}
