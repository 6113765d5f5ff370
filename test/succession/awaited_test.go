package succession

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// Two new replicas are a quorum of the next epoch, and report that epoch while they wait for it. The only old replica
// cannot write the last checkpoint, so the epoch does not begin.
func TestWaitingNewMembersAreNoRunningEpoch(t *testing.T) {
	runTrial(t, func(c *trialCluster) {
		c.wantOrdering()
		edits := settings("k=1")
		for id := 2; id <= 3; id++ {
			edits.Add = append(edits.Add, c.newSpare(id))
		}
		d := c.sign(edits)
		for id := 2; id <= 3; id++ {
			c.startMember(id, d, &fragile{id: id, on: c}, "")
		}
		vtime.Elapse(time.Second)
		manager, _ := c.Operator()
		manager.Timeout = 10 * time.Second
		manager.Progress = func(p manage.Progress) {
			if strings.HasPrefix(p.Text, "r1 voted") {
				c.setQuota(filepath.Join(c.Dir(1), "checkpoints"))
			}
		}
		_, err := manager.Submit(c.t.Context(), changeFile)
		if epoch := c.Replica(1).Status().Epoch; epoch != 1 {
			c.t.Fatalf("r1 is in epoch %d: %v", epoch, err)
		}
		if !errors.Is(err, manage.ErrPending) || !strings.Contains(fmt.Sprint(err), "the change is committed, but") {
			c.t.Errorf("got %v, want a committed change whose epoch has not begun", err)
		}
		c.disk.SetHook(nil)
		c.Wait("epoch 2", func() bool { return c.Replica(1).Status().Epoch == 2 })
	}, primetest.WithSize(0, 0))
}
