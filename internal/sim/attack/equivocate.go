package attack

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// equivocate introduces different requests under one number, one half of the group sees one and the other half the other.
func equivocate() Behaviour {
	return Behaviour{
		Name: "equivocate", Hides: true, Does: "sends two PO-REQUESTs under one number, each to one half of the group",
		Wrap: editOnly(func(h *Host, s effect.Send, m *wire.PreorderRequest, put func(effect.Send)) {
			splitRequest(h, s, m, put, h.Group.All().Minus(half(h.Group.All())).Without(h.Self))
		}),
	}
}

// equivocateToTwo does the same, but only two replicas see the second request: it cannot be preordered, and they need healing.
func equivocateToTwo() Behaviour {
	return Behaviour{
		Name: "equivocate-to-two", Hides: true, Does: "sends another PO-REQUEST under the same number to two replicas",
		Wrap: editOnly(func(h *Host, s effect.Send, m *wire.PreorderRequest, put func(effect.Send)) {
			splitRequest(h, s, m, put, h.anyone().Union(h.anyone()))
		}),
	}
}

func splitRequest(h *Host, s effect.Send, m *wire.PreorderRequest, put func(effect.Send), deceived group.Set) {
	put(effect.Send{To: deceived, Class: s.Class, Signed: h.Sign(otherRequest(m))})
	s.To = s.To.Minus(deceived)
	put(s)
}

// otherRequest differs from m and is as valid: where clients sign their updates, it can only order them otherwise.
func otherRequest(m *wire.PreorderRequest) *wire.PreorderRequest {
	other := &wire.PreorderRequest{Seq: m.Seq, Updates: append([]wire.Update(nil), m.Updates...), NotBefore: m.NotBefore}
	last := len(other.Updates) - 1
	if last < 0 {
		other.Updates = []wire.Update{{}} // a transfer point: nobody has to sign it
		return other
	}
	if first := wire.FirstBatch(m.Updates); len(first) > 1 {
		other.Updates = slices.Concat(first, wire.Batch{{}})
	} else if u := &other.Updates[last]; u.Sig == (wire.Signature{}) {
		u.Payload = append([]byte(nil), u.Payload...)
		if len(u.Payload) == 0 {
			u.Seq++
		} else {
			u.Payload[0] ^= 1
		}
	} else if last > 0 {
		other.Updates[0], other.Updates[last] = other.Updates[last], other.Updates[0]
	} else {
		other.Updates = append(other.Updates, other.Updates[0])
	}
	return other
}
