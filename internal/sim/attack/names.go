package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// namesAnother is origin and leader together: what it names is not what a quorum may acknowledge meanwhile.
func namesAnother() Behaviour {
	return ofOffers(Behaviour{
		Name: "names-another", Does: "as leader inlines requests of its own that differ from those it broadcasts",
		Leader: true,
		Hides:  true,
		Wrap: editOnly(func(h *Host, s effect.Send, m *wire.PrePrepare, put func(effect.Send)) {
			other := *m
			other.Offers = append(slices.Clone(m.Offers), h.ownOffer(h.nextOwn(m)))
			s.Msg, s.To = &other, h.some().Union(h.anyone()).With(h.Self)
			put(s)
			shown := h.Sign(&wire.PreorderRequest{Seq: h.nextOwn(m), Updates: []wire.Update{{}}})
			put(effect.Send{To: h.Group.Others(h.Self), Class: wire.Bounded, Signed: shown})
			for _, ack := range h.endorse(shown) {
				put(ack)
			}
		}),
	})
}

// namesInGaps gives each replica a proposal with another request of its own, and then all the same one with the next
// number. A view change drops the first ordinal and may bind the second. Now and then it only leaves a number out.
func namesInGaps() Behaviour {
	return ofOffers(Behaviour{
		Name: "names-in-gaps", Does: "as leader inlines its own requests after sequence numbers that have no content",
		Leader: true,
		Hides:  true,
		Wrap: editOnly(func(h *Host, s effect.Send, m *wire.PrePrepare, put func(effect.Send)) {
			if h.Rand.IntN(2) == 0 {
				put(s)
				return
			}
			first, seq := *m, h.nextOwn(m)
			if h.Rand.IntN(4) == 0 {
				first.Offers = append(slices.Clone(m.Offers), h.ownOffer(seq+1))
				put(effect.Send{To: s.To, Class: s.Class, Msg: &first})
				return
			}
			for id := range h.Group.Others(h.Self).All() {
				first.Offers = append(slices.Clone(m.Offers), h.ownOffer(seq))
				one := first
				put(effect.Send{To: group.SetOf(id), Class: s.Class, Signed: h.Sign(&one)})
			}
			second := first
			second.Ordinal, second.Base = m.Ordinal+1, order.Extend(h.Group, h.Limits.InFlight, m.Base, &first).Eligible
			second.Offers = []*wire.Envelope{h.ownOffer(seq + 1)}
			put(effect.Send{To: h.Group.Others(h.Self), Class: s.Class, Signed: h.Sign(&second)})
		}),
	})
}
