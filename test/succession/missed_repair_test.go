package succession

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// TestDisputedResultAfterMissedRepair checks that a disputed result stays withheld after the repair, whether the
// replica returns in the forced epoch or in a later one.
//
//make:test-long
//make:test-virtual later_changes=0
func TestDisputedResultAfterMissedRepair(t *testing.T) {
	for missed := range 2 {
		t.Run(fmt.Sprint("later changes=", missed), func(t *testing.T) {
			kept, other := program{stamp: 1, write: 3 * time.Second}, program{write: 3 * time.Second}
			runMixed(t, []program{kept, kept, other, other}, func(c *mixedCluster) {
				c.submit("stamp")
				_ = c.backup(time.Second) // it only makes a checkpoint due
				first, err := c.Replica(4).Submit(c.limit(time.Minute), []byte("add"))
				c.must(err)
				c.updates++
				vtime.Elapse(10 * time.Second)
				c.Kill(3)
				c.Kill(4)
				c.must(c.reconfigure(manage.Change{Survivors: true, From: 1, Absent: []int{3, 4}}, time.Minute))
				c.Restart(3)
				if vtime.Elapse(10 * time.Second); missed > 0 {
					c.must(c.reconfigure(manage.Change{Absent: []int{4}}, time.Minute))
				}
				c.Restart(4)
				vtime.Elapse(30 * time.Second)
				c.wantHealed(1)
				r, err := c.Replica(4).Resume(c.limit(5*time.Second), first.Seq, []byte("add"))
				if !errors.Is(err, prime.ErrResultLost) {
					c.t.Errorf("r4 returns %q with the error %v, want ErrResultLost", r.Result, err)
				}
			}, primetest.WithReplicasSubmit())
		})
	}
}
