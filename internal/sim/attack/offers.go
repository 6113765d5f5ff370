package attack

import (
	"math"
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// What origins and leaders do with offers (docs/spec/ordering.md).

// longAgo is the time of an offer that any proposal may name.
const longAgo = math.MinInt64

// ofOffers makes a behaviour one that only worlds with offers draw.
func ofOffers(b Behaviour) Behaviour {
	b.Apart, b.Rules = true, max(b.Rules, feature.Offers.Since())
	return b
}

// editProposals returns a Wrap that lets change alter a copy of each own proposal, and gives that the base which
// follows from those before it. So the proposals are valid, and others have to live with them.
func editProposals(change func(h *Host, m *wire.PrePrepare)) func(*Host, core.Machine) core.Machine {
	return func(h *Host, inner core.Machine) core.Machine {
		line, view := make(wire.Vector, h.Group.N()), uint64(0)
		return &editor{host: h, Machine: inner, rewrite: func(h *Host, s effect.Send, put func(effect.Send)) {
			if m, ok := s.Msg.(*wire.PrePrepare); ok {
				if m.View != view {
					view = m.View
					copy(line, m.Base)
				}
				other := *m
				other.Base, other.Rows, other.Offers = slices.Clone(line), slices.Clone(m.Rows), slices.Clone(m.Offers)
				change(h, &other)
				s.Msg = &other
				s = rebased(h, line, s)
			}
			put(s)
		}}
	}
}

// ownOffer is an offer without updates that this replica makes up.
func (h *Host) ownOffer(seq uint64) *wire.Envelope {
	return h.Sign(&wire.PreorderRequest{Seq: seq, NotBefore: longAgo + h.Rand.Int64N(1<<32)})
}

// nextOwn is the number of its own lane that a proposal could name after all that it has.
func (h *Host) nextOwn(m *wire.PrePrepare) uint64 {
	return order.Extend(h.Group, h.Limits.InFlight, m.Base, m).Eligible[h.Self.Index()].Seq + 1
}
