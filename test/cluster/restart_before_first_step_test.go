package cluster

import (
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// TestRestartBeforeTheFirstStepOfAnEpoch restarts a replica that has begun the log of an epoch, but is still fetching
// that epoch's first state. The replay must not wait for the earlier records, which are fetched only after it.
//
//make:test-long
//make:test-virtual without_snapshots
func TestRestartBeforeTheFirstStepOfAnEpoch(t *testing.T) {
	often(t)
	plain := app.Func(func(app.Record) []byte { return nil })
	for name, a := range map[string]app.Application{"control": stateless{plain}, "without snapshots": plain} {
		vtime.Run(t, name, func(t *testing.T) {
			c := primetest.New(t, func(int, string) (app.Application, error) { return a, nil },
				primetest.WithReplicasSubmit())
			if _, err := c.Replica(4).Submit(t.Context(), []byte("first")); err != nil {
				t.Fatal(err)
			}
			c.Kill(4)
			c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=60000"}})
			c.Isolate(4) // stands for a transfer that takes a while
			c.Restart(4)
			c.Wait("r4 to enter epoch 2", func() bool { return c.Replica(4).Status().Epoch == 2 })
			for range 2 {
				c.Kill(4)
				c.Restart(4)
				c.Wait("r4 to replay its log", func() bool { return c.Replica(4).Status().Storage.Start != nil })
			}
			c.Kill(4)
			c.Heal()
			c.Restart(4)
			if err := c.Replica(4).Ready(within(t)); err != nil {
				t.Fatal(err)
			}
			c.WaitConverged()
			if epoch := c.Replica(4).Status().Epoch; epoch != 2 {
				t.Errorf("r4 is in epoch %d, want 2: it has lost no state, and needs no new key", epoch)
			}
		})
	}
}
