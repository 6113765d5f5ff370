package attack

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// eagerLeader proposes in every step.
type eagerLeader struct{ view uint64 }

func (*eagerLeader) Deadline() clock.Instant { return clock.Never }

func (l *eagerLeader) Step(_ clock.Instant, _ core.Input, out *effect.Output) {
	out.Sends = append(out.Sends, effect.Send{Msg: &wire.PrePrepare{View: l.view}})
}

func TestTimedDelayGrowsWithinAView(t *testing.T) {
	t.Parallel()
	g, err := group.New(1, 0)
	if err != nil {
		t.Fatal(err)
	}
	leader := new(eagerLeader)
	m := Timed{Delay: true, Hold: 20 * time.Millisecond, Step: time.Millisecond, Every: 5 * time.Second}.
		Wrap(&Host{Self: 1, Group: g, Rand: rand.New(rand.NewPCG(1, 1))}, leader)
	for _, c := range []struct {
		view         uint64
		second, hold time.Duration // in seconds and milliseconds
	}{{1, 100, 20}, {1, 104, 20}, {1, 105, 21}, {1, 131, 26}, {5, 140, 20}} {
		leader.view = c.view
		now := clock.Instant(0).Add(c.second * time.Second)
		m.Step(now, core.Input{}, new(effect.Output))
		if got := m.Deadline().Sub(now); got != c.hold*time.Millisecond {
			t.Errorf("second %d: held for %v, want %d ms", c.second, got, c.hold)
		}
	}
}

// On the fast path, a proposal may have no row that an equivocating leader could change.
func TestProposalsWithOnlyOffersAreSplit(t *testing.T) {
	t.Parallel()
	h := &Host{Self: 1, Rand: rand.New(rand.NewPCG(1, 1))}
	offers := []*wire.Envelope{{}, {}}
	for count := 1; count <= len(offers); count++ {
		m := &wire.PrePrepare{Rows: make(wire.Rows, 4), Offers: offers[:count]}
		if other := otherProposal(h, effect.Send{Msg: m}); len(other.Offers) != count-1 || len(m.Offers) != count {
			t.Errorf("of %d offers, the two proposals have %d and %d", count, len(m.Offers), len(other.Offers))
		}
	}
}
