package attack

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// ignoreOffers lets origins wait in vain.
func ignoreOffers() Behaviour {
	return ofOffers(Behaviour{
		Name: "ignore-offers", Does: "as leader inlines no fast-path requests, or only some", Leader: true,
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
		Name:  "two-offers",
		Does:  "sends the leader one fast-path PO-REQUEST, and all others a different one with the same number",
		Hides: true,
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
