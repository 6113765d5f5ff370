package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestEpochChangeDuringACall: the process of r4 is down, and r4 continues to order. It must also do so after an epoch
// change, which does not need its application. The control has no change.
//
//make:test-long
func TestEpochChangeDuringACall(t *testing.T) {
	for _, change := range []bool{false, true} {
		t.Run(fmt.Sprint("change=", change), func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) { checkOrdersWithoutProcess(t, change) })
		})
	}
}

func checkOrdersWithoutProcess(t *testing.T, change bool) {
	c := newCounting(t, newPlan(t, 1, 0, frequentCheckpoints(config.NewestRules)))
	apps := make([]savedHeadcount, 4)
	var detach func()
	for i := range apps {
		detach = c.pair(i, &apps[i])
	}
	c.submit(0, 1, 2, 3)
	detach()
	if c.submit(0); change {
		c.set("limits.sessions=20000", 4)
	}
	vtime.Elapse(5 * time.Minute)
	c.stop(2)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := submit(ctx, c.all[0].Replica, []byte("count")); err != nil {
		s := c.all[3].Status()
		t.Errorf("r1, r2 and r4 run, but order nothing: %v; r4 is %q in epoch %d, r1 is in epoch %d", err, s.State,
			s.Epoch, c.all[0].Status().Epoch)
	}
}
