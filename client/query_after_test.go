package client_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// Replicas answer from an older state, or claim a later one. The call neither returns nor orders anything.
func TestQueryAfterIgnoresEarlierStates(t *testing.T) {
	for name, change := range map[string]func(int, query, *answer){
		"correct":         nil,
		"claims too much": claimsTooMuch,
		"old answers":     func(_ int, _ query, a *answer) { a.Status, a.Result = clientwire.Answered, []byte("old") },
	} {
		vtime.Run(t, name, func(t *testing.T) {
			var asked atomic.Int64
			cluster := readable(t, four(), true, func(i int, q query, a *answer) {
				if asked.Add(1); change != nil {
					change(i, q, a)
				}
			})
			cfg := configOf(cluster, "alice")
			cfg.Timeout, cfg.BackoffMin = 5*time.Second, 50*time.Millisecond
			c := dial(t, cfg)
			for _, ordinal := range []uint64{0, math.MaxUint64} {
				asked.Store(0)
				a, err := c.QueryAfter(t.Context(), ordinal, []byte("q"))
				if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "no ordinal after") {
					t.Errorf("after %d: %+v, %v", ordinal, a, err)
				}
				if cluster.Executed() != 0 || asked.Load() > 4*110 {
					t.Errorf("after %d: %d updates and %d queries", ordinal, cluster.Executed(), asked.Load())
				}
			}
		})
	}
}

// Under contention, a waiting query is ordered like any other.
func TestQueryAfterIsOrdered(t *testing.T) { vtime.Test(t, testQueryAfterIsOrdered) }

func testQueryAfterIsOrdered(t *testing.T) {
	cluster := readable(t, four(), true, func(i int, q query, a *answer) {
		if a.Status.OfState() {
			unequal(i, q, a)
		}
	})
	bob := dial(t, configOf(cluster, "bob"))
	time.AfterFunc(time.Second, func() { _, _ = bob.Submit(t.Context(), []byte("x")) }) // the ordinal shows it
	a, err := dial(t, configOf(cluster, "alice")).QueryAfter(t.Context(), 0, []byte("q"))
	if err != nil || !a.Ordered || a.Ordinal != 1 {
		t.Errorf("%+v, %v", a, err)
	}
}
