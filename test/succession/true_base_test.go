package succession

import (
	"testing"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sim/vtime"
)

// The base is not the first epoch of its series, and every replica has lost its own roster of that epoch.
//
//make:test-long
func TestTrueBaseIsRebasedAfterLostDisks(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		c.renewKeys(4)
		vtime.Elapse(membership.RenewalPause)
		manager, _ := c.sign(settingChange("limits.sessions=20000"))
		c.renewKeys(1, 2, 3, 4)
		r, err := manager.Submit(t.Context(), changeFile)
		if err != nil || r.Next.Epoch != 7 || r.Next.Limits.Sessions != 20000 {
			t.Errorf("%v, %+v", err, r)
		}
	})
}
