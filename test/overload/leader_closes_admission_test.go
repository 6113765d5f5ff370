package overload_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/capacity"
)

// The load begins at once, and needs about 40 times the initial window.
func TestDelayingLeaderCannotCloseAdmission(t *testing.T) {
	const roundTrip = 300 * time.Millisecond
	delayingLeader{roundTrip, 500 * time.Millisecond, 50 * capacity.Mbit}.run(t, func(c *cluster) {
		c.wantPromptAdmission(1000, 8*time.Second)
		if trips := c.replicas[2].Status().Admission.TargetS / roundTrip.Seconds(); trips < 14.5 || trips > 16 {
			c.t.Errorf("the target is %.1f round trips, want 15", trips)
		}
	})
}
