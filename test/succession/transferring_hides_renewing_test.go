package succession

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// positionKeeper is an app.Resumer whose only state is its position, which survives restarts.
type positionKeeper struct {
	epoch uint32
	last  app.Position
}

func (a *positionKeeper) Deliver(batch []app.Record) [][]byte {
	a.epoch, a.last = batch[0].Epoch, batch[len(batch)-1].Position()
	return make([][]byte, len(batch))
}

func (a *positionKeeper) LastRecord() (uint32, app.Position, error) { return a.epoch, a.last, nil }
func (a *positionKeeper) Reset(uint32)                              { *a = positionKeeper{} }
func (a *positionKeeper) Gap(_, _ app.Position)                     {}
func (a *positionKeeper) TransferPoint(at app.Position, _ int) error {
	a.last = at
	return nil
}

// TestRenewingBesideAResumer: r3 and r4 are recovered at once, so neither can get a new key. Their status must say so,
// and the forced change that it advises must count them as replicas without a state. In the control, the applications'
// states are lost too.
//
//make:test-long
//make:test-virtual with_a_stored_state
func TestRenewingBesideAResumer(t *testing.T) {
	for name, stored := range map[string]bool{"control": false, "with a stored state": true} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, vtime.NewNetwork(), memfs.New(root), func(t *testing.T) { checkRenewingIsShown(t, stored) })
		})
	}
}

func checkRenewingIsShown(t *testing.T, stored bool) {
	var apps [5]positionKeeper
	c := newFixture(t, func(id int) (*positionKeeper, error) { return &apps[id], nil })
	ctx := c.limit(5 * time.Minute)
	_, err := c.Client().Submit(ctx, []byte("add"))
	c.must(err)
	c.WaitConverged()
	for _, id := range []int{3, 4} {
		c.Kill(id)
		c.must(prime.Forget(c.load(id), "prime recover"))
		if !stored {
			apps[id] = positionKeeper{}
		}
	}
	c.Restart(3)
	c.Restart(4)
	vtime.Elapse(time.Minute)
	if s := c.Replica(4).Status(); !strings.HasPrefix(s.State, "renewing") {
		t.Errorf("r4 waits for a new key, but its state is %q, with the reasons %q", s.State, s.Health.Reasons)
	}
	manager, key := c.Operator()
	// They could not sign in the next epoch either, so the change must replace them.
	change := manage.Change{Survivors: true, DryRun: true}
	if _, err := manager.Reconfigure(ctx, change, key); !strings.Contains(fmt.Sprint(err), "r3 r4 discarded the state") {
		t.Errorf("a forced change that keeps them returns %v", err)
	}
}
