package cluster

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// Replicas reuse the memory of ordinals with at least 64 updates. Each caller must still get its own update's result.
//
//make:test-race
func TestLargeOrdinalsKeepTheirUpdates(t *testing.T) {
	skipIfShort(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		var large atomic.Int32
		c := primetest.New(t, func(id int, _ string) (app.Func, error) {
			return func(r app.Record) []byte {
				if id == 1 && r.Index == 64 {
					large.Add(1)
				}
				return r.Payload
			}, nil
		}, primetest.WithReplicasSubmit())
		var callers sync.WaitGroup
		for caller := range 400 {
			replica := c.Replica(caller%2 + 1)
			callers.Go(func() {
				for i := range 8 {
					payload := fmt.Sprint(caller, i)
					if r, err := replica.Submit(t.Context(), []byte(payload)); err != nil || string(r.Result) != payload {
						t.Errorf("%q has the result %q, error %v", payload, r.Result, err)
					}
				}
			})
		}
		callers.Wait()
		if c.WaitConverged(); large.Load() < 4 {
			t.Errorf("only %d ordinals were large", large.Load())
		}
	})
}
