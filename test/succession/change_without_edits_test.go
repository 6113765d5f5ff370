package succession

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// TestChangeWithoutEditsSignsNothing: operators update their files with such a change, also after a forced one.
func TestChangeWithoutEditsSignsNothing(t *testing.T) {
	runMixed(t, []program{{}, {}, {}, {}}, func(c *mixedCluster) {
		c.submit("add")
		c.repair()
		vtime.Elapse(10 * time.Second)
		manager, key := c.Operator()
		r, err := manager.Reconfigure(c.limit(time.Minute), manage.Change{}, key)
		c.must(err)
		if r.Outcome != manage.OutcomeUnchanged || c.Config().Epoch != 2 {
			c.t.Errorf("the outcome is %v, in epoch %d: %s", r.Outcome, c.Config().Epoch, r.Plan.Text)
		}
	})
}
