package overload_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/sim/vtime"
)

// The applications pause for 3 s in an almost idle cluster. Soon afterwards, 92 % of the published load begins.
func TestOldPauseDoesNotThrottleThePublishedLoad(t *testing.T) {
	delayingLeader{100 * time.Millisecond, 180 * time.Millisecond, 10 * capacity.Mbit}.run(t, func(c *cluster) {
		for _, pause := range []time.Duration{0, 0, 3 * time.Second, 3 * time.Second, 0} {
			c.appDelay.Store(int64(pause))
			if _, err := c.replicas[2].Submit(c.ctx, nil); err != nil {
				c.t.Fatal(err)
			}
			if a := c.replicas[2].Status().Admission; a.Window != 64 || a.WindowBytes != 256<<10 {
				c.t.Errorf("after a pause of %v, the window is %d updates and %d bytes", pause, a.Window, a.WindowBytes)
			}
		}
		vtime.Elapse(time.Second)
		c.wantPromptAdmission(300, 4*time.Second)
	})
}
