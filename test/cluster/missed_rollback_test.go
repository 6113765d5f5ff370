package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
)

// upgradedHeadcount also supports application version 1.
type upgradedHeadcount struct{ savedHeadcount }

func (*upgradedHeadcount) NewestVersion() int        { return 1 }
func (*upgradedHeadcount) Version(int, uint64) error { return nil }

// TestSocketAfterMissedRollback checks a process that has updates which a forced change rolls back. It must get the
// cluster's state, even if its replica misses the forced epoch. After a new application version, the replica does not
// know whether the process has snapshots until it attaches.
func TestSocketAfterMissedRollback(t *testing.T) {
	for _, edit := range []string{"limits.sessions=20000", "application_version=1"} {
		t.Run(edit, func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) { checkMissedRollback(t, edit) })
		})
	}
}

func checkMissedRollback(t *testing.T, laterEdit string) {
	c, apps := startPairs[upgradedHeadcount](t, newPlan(t, 1, 0, testcluster.ReplicasSubmit)) // the test counts ordinals
	start := func(i int) {
		c.openSocket(i)
		vtime.Elapse(3 * time.Second)
		c.serve(i, &apps[i], apps[i].after)
		vtime.Elapse(10 * time.Second)
	}
	rollBack := func(i int) {
		if !errors.Is(c.all[i].Err(), prime.ErrGivenUp) {
			t.Fatalf("r%d has not rolled back: %v", i+1, c.all[i].Err())
		}
		start(i)
	}
	running := c.current()
	c.submit(0, 0, 0)
	c.stop(0)
	for range 40 {
		c.submit(3)
	}
	vtime.Elapse(time.Second)
	executed := c.all[3].Status().Executed
	for i := 1; i < 4; i++ {
		c.stop(i)
	}
	start(0)
	d := c.emergency(t, running, c.seal(t, running, 1), executed, config.Edits{})
	c.stop(0)
	for _, id := range []int{2, 1} {
		start(id - 1)
		if err := c.survive(t, running, id, d); err != nil {
			t.Fatalf("r%d: %v", id, err)
		}
		vtime.Elapse(5 * time.Second)
	}
	rollBack(1)
	start(2)
	rollBack(2)
	c.count = 3
	c.submit(0, 1, 2)
	c.set(laterEdit, 4)
	start(3)
	rollBack(3)
	answer, err := submit(within(t), c.all[3].Replica, []byte("count"))
	if got := apps[3].count.Load(); got != 7 || err != nil {
		t.Errorf("r4 is %s and counts %d, want 7; result %q, error %v", c.all[3].Status().Health.Condition, got,
			answer.Value, err)
	}
}
