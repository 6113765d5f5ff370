package attack

import (
	"math"
	"slices"

	"github.com/primebft/prime/internal/clock"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/order"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/wire"
)

// What origins and leaders do with offers (docs/adr/0047-offered-requests.md).

// longAgo is the time of an offer that any proposal may name.
const longAgo = math.MinInt64

// ofOffers makes a behaviour one that only worlds with offers draw.
func ofOffers(b Behaviour) Behaviour {
	b.Apart, b.Rules = true, max(b.Rules, core.OfferRules)
	return b
}

// editProposals returns a Wrap that lets change alter a copy of each own proposal, and gives that the base which follows
// from those before it. So the proposals are valid, and others have to live with them.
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

// ignoreOffers lets origins wait in vain.
func ignoreOffers() Behaviour {
	return ofOffers(Behaviour{
		Name: "ignore-offers", Does: "as leader names no offers, or only some", Leader: true,
		Wrap: func(h *Host, inner core.Machine) core.Machine { return &deaf{inner, h, 1 + h.Rand.IntN(3)} },
	})
}

// deaf does not hear some offers of others.
type deaf struct {
	core.Machine
	host  *Host
	every int // one of so many
}

// Step implements core.Machine.
func (d *deaf) Step(now clock.Instant, in core.Input, out *effect.Output) {
	if e := in.Message; e != nil && e.Sender != d.host.Self {
		if m, ok := e.Msg.(*wire.PreorderRequest); ok && m.Offered() && d.host.Rand.IntN(d.every) == 0 {
			in = core.Tick
		}
	}
	d.Machine.Step(now, in, out)
}

// twoOffers has a correct leader name one request while all others acknowledge another under its number.
func twoOffers() Behaviour {
	return ofOffers(Behaviour{
		Name: "two-offers", Does: "offers the leader one PO-REQUEST, and sends all others another under its number", Hides: true,
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			if m, ok := s.Msg.(*wire.PreorderRequest); ok && m.Offered() {
				other := otherRequest(m)
				other.NotBefore = 0
				signed := h.Sign(other)
				put(effect.Send{To: h.Group.All().Minus(s.To), Class: s.Class, Signed: signed})
				for _, ack := range h.endorse(signed) {
					put(ack)
				}
			}
			put(s)
		}),
	})
}

// ownOffer is an offer without updates that this replica makes up.
func (h *Host) ownOffer(seq uint64) *wire.Envelope {
	return h.Sign(&wire.PreorderRequest{Seq: seq, NotBefore: longAgo + h.Rand.Int64N(1<<32)})
}

// nextOwn is the number of its own lane that a proposal could name after all that it has.
func (h *Host) nextOwn(m *wire.PrePrepare) uint64 {
	return order.Extend(h.Group, h.Limits.InFlight, m.Base, m).Eligible[h.Self.Index()].Seq + 1
}

// namesAnother is origin and leader together: what it names is not what a quorum may acknowledge meanwhile.
func namesAnother() Behaviour {
	return ofOffers(Behaviour{
		Name: "names-another", Does: "as leader names other requests of its own than it sends to everybody", Leader: true,
		Hides: true,
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			m, ok := s.Msg.(*wire.PrePrepare)
			if !ok {
				put(s)
				return
			}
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
		Name: "names-in-gaps", Does: "as leader names requests of its own after numbers that have no content", Leader: true,
		Hides: true,
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			m, ok := s.Msg.(*wire.PrePrepare)
			if !ok || h.Rand.IntN(2) == 0 {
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

// forgedNames puts words into the mouths of correct origins.
func forgedNames() Behaviour {
	return ofOffers(Behaviour{
		Name: "forged-names", Does: "as leader names requests that their origins have not signed", Leader: true,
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
		Name: "stale-names", Does: "as leader names offers in proposals whose time stands still", Leader: true,
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			return &editor{host: h, Machine: inner, rewrite: func(h *Host, s effect.Send, put func(effect.Send)) {
				if m, ok := s.Msg.(*wire.PrePrepare); ok && len(m.Offers) > 0 && h.Rand.IntN(4) == 0 {
					other := *m
					other.Rows, other.Clocks = make(wire.Rows, len(m.Rows)), nil
					s.Msg = &other
				}
				put(s)
			}}
		},
	})
}

// stuffing fills proposals with requests of its own, which others have to pass on and execute.
func stuffing() Behaviour {
	return ofOffers(Behaviour{
		Name: "stuffing", Does: "as leader fills its proposals with offers of its own", Leader: true, Hides: true,
		Wrap: editProposals(func(h *Host, m *wire.PrePrepare) {
			room := core.NamedBytes(core.OfferRules, h.Group.N(), h.Limits) - m.NamedBytes()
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
