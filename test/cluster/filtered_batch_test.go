package cluster

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
)

// filtering counts deposits and returns empty results. It skips other records with slices.DeleteFunc, which zeroes the
// end of the batch.
type filtering struct {
	deposits atomic.Int64
	busy     chan struct{} // the update "slow" waits until it is closed
}

func (a *filtering) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, len(batch))
	for _, r := range slices.DeleteFunc(batch, func(r app.Record) bool { return !r.Update() }) {
		switch string(r.Payload) {
		case "slow":
			<-a.busy
		case "deposit":
			a.deposits.Add(1)
		}
	}
	return results
}

// TestApplicationThatFiltersItsBatch checks that an update is delivered once to an application that modifies its batch.
func TestApplicationThatFiltersItsBatch(t *testing.T) {
	vtime.Test(t, testApplicationThatFiltersItsBatch)
}

func testApplicationThatFiltersItsBatch(t *testing.T) {
	often(t)
	c := newCounting(t, newPlan(t, 1, 0, nil))
	apps, busy := make([]filtering, 4), make(chan struct{})
	for i := range apps {
		apps[i].busy = busy
		c.open(i, &apps[i])
	}
	conn := c.Dial(0)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	// The last payload yields a no-op, as a retried update, a backup or the hourly heartbeat would.
	for _, payload := range []string{"slow", "deposit", host.CheckpointRequest} {
		before := c.all[0].Status().Executed
		go conn.Submit(ctx, []byte(payload))
		for _, r := range c.all {
			wait.Until(t, "it is ordered", func() bool { return r.Status().Executed > before })
		}
	}
	close(busy)
	for i, r := range c.all {
		wait.Until(t, "the deposit is delivered", func() bool { return apps[i].deposits.Load() > 0 })
		if _, err := submit(within(t), r.Replica, []byte("last")); err != nil {
			t.Fatal(err)
		}
		if n := apps[i].deposits.Load(); n != 1 {
			t.Errorf("%s is %q, and has delivered one deposit %d times", r.name, r.Status().State, n)
		}
	}
}
