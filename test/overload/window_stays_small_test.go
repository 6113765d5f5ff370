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

// A pause soon after a burst counts as an overload. The published load begins before the window has returned.
func TestReducedWindowDoesNotThrottleThePublishedLoad(t *testing.T) {
	delayingLeader{100 * time.Millisecond, 180 * time.Millisecond, 10 * capacity.Mbit}.run(t, func(c *cluster) {
		r := c.replicas[2]
		submit := func() {
			if _, err := r.Submit(c.ctx, nil); err != nil {
				c.t.Error(err)
			}
		}
		for range 80 {
			c.running.Go(submit)
		}
		vtime.Elapse(5 * time.Second)
		c.appDelay.Store(int64(3 * time.Second))
		submit()
		submit() // the second pause also makes updates look costly
		c.appDelay.Store(0)
		vtime.Elapse(time.Second)
		if window := r.Status().Admission.Window; window != 2 {
			c.t.Fatalf("the window is %d updates, want 2", window)
		}
		c.wantPromptAdmission(300, 4*time.Second)
	})
}
