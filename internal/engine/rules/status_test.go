//go:build !race

package rules_test

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestStatusOverflowInEveryCore: a STATUS with the largest sequence number crashes no core, neither when it arrives
// nor when a stored log contains it, and the cluster continues to order updates.
func TestStatusOverflowInEveryCore(t *testing.T) {
	t.Parallel()
	for number := 1; number <= rules.Newest; number++ {
		newest, err := rules.Of(number)
		if err != nil {
			t.Fatal(err)
		}
		for under := newest; under != nil; under = under.Former {
			t.Run(fmt.Sprintf("rules %d, behaviour %d", number, under.Behaviour), func(t *testing.T) {
				t.Parallel()
				c := newClusterUnder(t, under, 1, nil)
				c.lost = func(from, _ group.ID, _ wire.Kind) bool { return from == 4 }
				target := c.all[2]
				for range 4 { // replicas answer in turn
					c.submit(c.all[1], 100, 50*time.Millisecond, 100*time.Millisecond)
					c.step(target, core.Input{Message: overflowingStatus(t, c)})
				}
				before := target.Status().Executed
				if c.submit(c.all[1], 100, time.Second, time.Second); target.Status().Executed <= before {
					t.Errorf("r3 has executed nothing after ordinal %d", before)
				}
				if under.Facts {
					return // these logs contain no STATUS
				}
				again, err := replayed(c, target)
				if err == nil {
					err = under.Same(target.Core, again)
				}
				if err != nil {
					t.Errorf("replay of a log with the STATUS: %v", err)
				}
			})
		}
	}
}

// overflowingStatus is a decoded STATUS in which r4 asks for help and claims the largest sequence number of every lane.
func overflowingStatus(t *testing.T, c *cluster) *wire.Envelope {
	t.Helper()
	m := &wire.Status{View: 1, Installed: 1, Oldest: 1, Help: true, Preorders: make(wire.Vector, 4),
		Held: make(wire.Vector, 4)}
	for i := range m.Preorders {
		m.Preorders[i] = wire.Position{Incarnation: 1, Seq: math.MaxUint64}
	}
	e := wire.NewEnvelope(wire.Header{Sender: 4, Epoch: 1, Incarnation: 1}, m)
	e.Finish(wire.Proof{Count: 1})
	e, err := c.limits.Decode(e.Raw)
	if err != nil {
		t.Fatalf("the decoder must accept the message, because stored logs may contain it: %v", err)
	}
	return e
}
