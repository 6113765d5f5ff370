package core_test

import (
	"math"
	"strconv"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestStatusWithTheHighestNumber: a STATUS that asks for help, and says that its sender has preordered the highest
// number that there is, is either refused by the decoder or has no effect.
func TestStatusWithTheHighestNumber(t *testing.T) {
	for _, rules := range []string{"2", "3", "4", "5", strconv.Itoa(feature.Newest)} {
		t.Run("rules "+rules, func(t *testing.T) {
			c := newClaim(t, "group f=1 rules="+rules)
			r, err := core.New(c.configs[2])
			if err != nil {
				t.Fatal(err)
			}
			m := &wire.Status{View: 1, Installed: 1, Oldest: 1, Help: true, Preorders: make(wire.Vector, 4),
				Held: make(wire.Vector, 4)}
			m.Preorders[0] = wire.Position{Incarnation: 1, Seq: math.MaxUint64}
			e := wire.NewEnvelope(wire.Header{Sender: 4, Epoch: 1, Incarnation: 1}, m)
			e.Finish(wire.Proof{})
			if e, err = (wire.Limits{N: 4, Plain: true}).Decode(e.Raw); err != nil {
				return
			}
			defer func() {
				if p := recover(); p != nil {
					t.Errorf("a STATUS of %d bytes ends the replica: %v", len(e.Raw), p)
				}
			}()
			for i := range 4 { // replicas answer in turn
				r.Step(millis(1000*i)+clock.Instant(1), core.Input{Message: e}, new(effect.Output))
			}
		})
	}
}
