package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// forgedNames puts words into the mouths of correct origins.
func forgedNames() Behaviour {
	return ofOffers(Behaviour{
		Name: "forged-names", Does: "as leader inlines requests that their origins have not signed", Leader: true,
		Wrap: editProposals(func(h *Host, m *wire.PrePrepare) {
			if len(m.Offers) > 0 && h.Rand.IntN(2) == 0 {
				genuine := m.Offers[0]
				m.Offers[0] = wire.NewEnvelope(genuine.Header, otherRequest(genuine.Msg.(*wire.PreorderRequest)))
				m.Offers[0].Finish(genuine.Proof)
			}
		}),
	})
}

// staleNames would stop ordered time: its proposals have the rows of the first, and no CLOCKs.
func staleNames() Behaviour {
	return ofOffers(Behaviour{
		Name: "stale-names", Does: "as leader inlines fast-path requests in proposals whose timestamp does not advance",
		Leader: true,
		Wrap: replace(func(h *Host, m *wire.PrePrepare) *wire.PrePrepare {
			if len(m.Offers) == 0 || h.Rand.IntN(4) > 0 {
				return m
			}
			other := *m
			other.Rows, other.Clocks = make(wire.Rows, len(m.Rows)), nil
			return &other
		}),
	})
}

// stuffing fills proposals with requests of its own, which others have to pass on and execute.
func stuffing() Behaviour {
	return ofOffers(Behaviour{
		Name: "stuffing", Does: "as leader fills its proposals with its own fast-path requests", Leader: true, Hides: true,
		Wrap: editProposals(func(h *Host, m *wire.PrePrepare) {
			room := core.NamedBytes(feature.Offers.Since(), h.Group.N(), h.Limits) - m.NamedBytes()
			for seq := h.nextOwn(m); len(m.Offers) < wire.MaxOffers; seq++ {
				offer := h.ownOffer(seq)
				if room -= len(offer.Raw); room < 0 {
					return
				}
				m.Offers = append(m.Offers, offer)
			}
		}),
	})
}

// falseClocks tries to push ordered time.
func falseClocks() Behaviour {
	return ofOffers(Behaviour{
		Name: "false-clocks", Does: "sends CLOCKs that are far ahead or behind, and as leader adds one to its proposals",
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			lie := &wire.Clock{Time: int64(h.Rand.Uint64())}
			switch m := s.Msg.(type) {
			case *wire.Clock:
				s.Msg = lie
			case *wire.PrePrepare:
				if len(m.Offers) > 0 {
					other := *m
					other.Clocks = append(slices.Clone(m.Clocks), h.Sign(lie))
					slices.SortFunc(other.Clocks, func(a, b *wire.Envelope) int { return int(a.Sender) - int(b.Sender) })
					s.Msg = &other
				}
			}
			put(s)
		}),
	})
}
