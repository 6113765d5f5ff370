package succession

import (
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// wipe restarts a replica from the files of its installation.
func (d *deployment) wipe(s *deployedReplica) {
	d.t.Helper()
	s.stop()
	d.install(s.dir, s.archive)
	d.epoch++
	d.start(s)
	d.settle()
}

// replaceBy replaces the replicas that have the IDs of new machines, by force if there are several.
func (d *deployment) replaceBy(added ...*deployedReplica) {
	d.t.Helper()
	change := manage.Change{Survivors: len(added) > 1}
	for _, s := range added {
		if change.Replace = append(change.Replace, s.listed); change.Survivors {
			d.servers[s.listed.ID-1].stop()
		} else {
			change.Absent = []int{s.listed.ID}
		}
	}
	file, plan := d.sign(change)
	d.commit(file, plan, added...)
	vtime.Elapse(2 * time.Second)
}

// The only remaining peer has itself got the old documents from a single peer. It must serve them, because one known
// address is too few for a skip.
func TestWipedPeerServesOldChanges(t *testing.T) {
	deploy(t, 4, func(*config.Cluster) {}, func(d *deployment) {
		d.replaceBy(d.newMachine(config.Replica{ID: 3}))
		d.replaceBy(d.newMachine(config.Replica{ID: 3}), d.newMachine(config.Replica{ID: 4}))
		d.replaceBy(d.newMachine(config.Replica{ID: 3}))
		d.replaceBy(d.newMachine(config.Replica{ID: 4}))
		d.wipe(d.servers[0])
		d.wipe(d.servers[1])
	})
}

//make:test-long
func TestWipedReplicaSkipsWithoutOriginalPeers(t *testing.T) {
	deploy(t, 4, func(*config.Cluster) {}, func(d *deployment) {
		d.rotate(d.servers[0])
		vtime.Elapse(2 * time.Second) // r1 catches up
		d.replaceBy(d.newMachine(d.servers[2].listed), d.newMachine(config.Replica{ID: 4}))
		d.replaceBy(d.newMachine(d.servers[1].listed))
		d.wipe(d.servers[0])
	})
}

// A replica with a log, checkpoints and documents returns after its peers have dropped the next document.
func TestReplicaSkipsDroppedChanges(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		for epoch := 2; epoch <= 4; epoch++ {
			c.add(c.Client(), 2)
			if epoch == 3 {
				c.Checkpoint()
				c.Kill(4)
			}
			c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 30000+epoch)}})
		}
		vtime.Elapse(2 * time.Second)
		for id := 1; id <= 3; id++ {
			c.Kill(id)
			c.must(vfs.WriteFile(c.Dir(id)+"/epochs/removed.json", []byte(`{"before":4,"first":1}`), 0o644))
			c.Restart(id)
		}
		c.Restart(4)
		c.WaitConverged()
		c.Kill(4)
		c.Restart(4)
		c.Kill(3) // so the quorum needs r4
		c.wantCount(c.Client(), 6)
		c.waitCount(4, 7)
	})
}
