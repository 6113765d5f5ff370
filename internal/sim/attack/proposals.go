package attack

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// twoProposals sends each half of the group another proposal for the same ordinal.
func twoProposals() Behaviour {
	return Behaviour{
		Name: "two-proposals", Does: "as leader sends two PRE-PREPAREs for one ordinal, each to one half of the group", Leader: true,
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			splitProposal(h, s, put, half(h.Group.Others(h.Self)))
		}),
	}
}

// proposalToTheRest sends another proposal for the same ordinal to all but two replicas.
func proposalToTheRest() Behaviour {
	return Behaviour{
		Name: "all-but-two", Does: "as leader sends another PRE-PREPARE for the same ordinal to all but two replicas", Leader: true,
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			splitProposal(h, s, put, h.Group.Others(h.Self).Minus(h.anyone().Union(h.anyone())))
		}),
	}
}

func splitProposal(h *Host, s effect.Send, put func(effect.Send), deceived group.Set) {
	if _, ok := s.Msg.(*wire.PrePrepare); !ok {
		put(s)
		return
	}
	put(effect.Send{To: s.To.Intersect(deceived), Class: s.Class, Signed: h.Sign(otherProposal(h, s))})
	s.To = s.To.Minus(deceived)
	put(s)
}

// otherProposal returns a proposal for the same ordinal, with another row or without the last offer.
func otherProposal(h *Host, s effect.Send) *wire.PrePrepare {
	other := withRows(s, func(wire.Rows) {}).Msg.(*wire.PrePrepare)
	if row := &other.Rows[h.Self.Index()]; *row != nil {
		own := *(*row).Msg.(*wire.Summary)
		own.Number++
		*row = h.Sign(&own)
		return other
	}
	row := &other.Rows[h.Rand.IntN(len(other.Rows))]
	if *row == nil && len(other.Offers) > 0 {
		other.Offers = other.Offers[:len(other.Offers)-1]
	}
	if len(other.Offers) == 0 {
		other.Clocks = nil
	}
	*row = nil
	return other
}

// proposeToOne shows its proposals to a single replica and leaves the rest to it.
func proposeToOne() Behaviour {
	return Behaviour{
		Name: "propose-to-one", Does: "as leader sends each PRE-PREPARE to one replica only", Leader: true,
		Wrap: edit(func(h *Host, s effect.Send, put func(effect.Send)) {
			if h.signs(s, wire.KindPrePrepare) {
				s.To = s.To.Intersect(h.anyone().Union(group.SetOf(h.Self)))
			}
			put(s)
		}),
	}
}
