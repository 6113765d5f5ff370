package attack

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// hide keeps this replica's requests from f others for ever, and answers nobody who asks for them.
func hide() Behaviour {
	return Behaviour{
		Name: "hide", Hides: true, Does: "sends its PO-REQUESTs to all but f replicas, and never answers a FETCH",
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			var victims group.Set
			for victims.Len() < h.Group.F() {
				victims = victims.Union(h.anyone())
			}
			return &editor{host: h, Machine: inner, rewrite: func(h *Host, s effect.Send, put func(effect.Send)) {
				if h.signs(s, wire.KindPreorderRequest) {
					s = h.unoffered(s)
					s.To = s.To.Minus(victims)
				}
				put(s)
			}}
		},
	}
}

// unoffered makes of a new offer a request for everybody. A proposal would bring an offer to those whom it is hidden
// from.
func (h *Host) unoffered(s effect.Send) effect.Send {
	if m, ok := s.Msg.(*wire.PreorderRequest); ok && m.Offered() {
		s.Msg, s.To = &wire.PreorderRequest{Seq: m.Seq, Updates: m.Updates}, h.Group.All()
	}
	return s
}
