package succession

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// r3 has the record of a divergence at an ordinal that a forced change rolls back. It must write checkpoints again,
// whether it returns in the epoch of that change or later.
func TestRolledBackDivergence(t *testing.T) {
	for missed := range 2 {
		t.Run(fmt.Sprint("later changes=", missed), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) { rollBackDivergence(c, missed) }, primetest.WithReplicasSubmit())
		})
	}
}

func rollBackDivergence(c cluster, missed int) {
	c.add(c.Client(), 3)
	c.keepOnly(1)
	c.Kill(1)
	for id := 2; id <= 4; id++ {
		c.Restart(id)
	}
	for range 80 {
		_, err := c.Replica(3).Submit(c.t.Context(), []byte("add"))
		c.must(err)
	}
	at := c.Replica(3).Status().Executed
	for id := 2; id <= 4; id++ {
		c.Kill(id)
	}
	c.Restart(1)
	vtime.Elapse(5 * time.Second)
	c.force(manage.Change{Absent: []int{2, 3}, Edits: sized(0, 1)})
	record := fmt.Appendf(nil, `{"trust": "sound", "wrong": %d, "ordinal": %d, "others": "%064x"}`, at, at, 1)
	rollBack := func(id int) {
		c.Restart(id)
		vtime.Elapse(20 * time.Second)
		c.wantStopped(prime.ErrGivenUp, id)
		if id == 3 {
			c.must(vfs.WriteFile(filepath.Join(c.Dir(3), recovery.RecordFile), record, 0o600))
		}
		c.Restart(id)
		vtime.Elapse(5 * time.Second)
	}
	changeWithout := func(id int) {
		change := settingChange(fmt.Sprint("limits.sessions=", 1000*id))
		change.Absent = []int{id}
		c.must(vfs.Remove(changeFile))
		manager, _ := c.sign(change)
		_, err := manager.Submit(c.limit(time.Minute), changeFile)
		c.must(err)
	}
	rollBack(2)
	if missed > 0 {
		changeWithout(3)
	}
	rollBack(3)
	if got, want := c.Replica(3).Status().Checkpoints.Stable, c.Replica(1).Status().Checkpoints.Stable; got != want {
		c.t.Fatalf("the stable checkpoint of r3 is %d, want %d", got, want)
	}
	c.Kill(2) // the last checkpoint of the epoch now needs r3
	changeWithout(2)
	c.Wait("r3 to enter the last epoch", func() bool { return int(c.Replica(3).Status().Epoch) == 3+missed })
	c.wantCount(c.Client(), 3)
}
