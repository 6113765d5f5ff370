package sqlite

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// One client keeps sending updates that use the whole budget. In virtual time, each step takes the most that it may.
//
//make:test-long
func TestWorstUpdatesAddOnlyTheirTime(t *testing.T) {
	if testing.Short() {
		t.Skip("executes many expensive updates")
	}
	const worst = 250 * time.Millisecond
	rules := script(oneTable)
	rules.Query = nil
	rules.Execute = func(tx *Tx, r app.Record) ([]byte, error) {
		before := tx.steps
		result, err := runLines(tx, string(r.Payload))
		vtime.Elapse(worst * time.Duration(min(before-tx.steps, defaultUpdateSteps)) / defaultUpdateSteps)
		return result, err
	}
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := primetest.New(t, func(_ int, dir string) (app.Application, error) {
			db, err := Open(filepath.Join(dir, "test.db"), rules)
			if err != nil {
				return nil, err
			}
			return app.Durable(db), nil
		})
		heavy, light := c.Client(), c.Client()
		vtime.Elapse(10 * time.Second) // until the replicas have measured their round trips
		bound := c.Replica(1).Status().Updates.BoundMS
		if bound == nil {
			t.Fatal("the status has no bound")
		}
		ctx, stop := context.WithTimeout(t.Context(), 8*time.Second)
		defer stop()
		rejected := make(chan int)
		go func() {
			n := 0
			for ctx.Err() == nil {
				result, err := heavy.Submit(t.Context(), []byte(endless+"SELECT count(hex(zeroblob(i))) FROM r"))
				if err == nil && string(result.Value) == "rejected" {
					n++
				}
			}
			rejected <- n
		}()
		var longest time.Duration
		for ctx.Err() == nil {
			start := time.Now()
			if result, err := light.Submit(t.Context(), []byte("exec INSERT INTO t (x) VALUES (NULL)")); err != nil ||
				string(result.Value) != "1" {
				t.Errorf("an ordinary update has returned %q, %v", result.Value, err)
			}
			longest = max(longest, time.Since(start))
			vtime.Elapse(7 * time.Millisecond)
		}
		limit := time.Duration(*bound)*time.Millisecond + worst
		if n := <-rejected; n < 20 || longest > limit {
			t.Errorf("beside %d of the worst updates, one has taken %v, and the limit is %v", n, longest, limit)
		}
		t.Logf("the slowest update has taken %v, and the limit is %v", longest, limit)
	})
}
