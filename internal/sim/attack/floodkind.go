package attack

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// floodKind floods one kind of message, whichever it draws.
func floodKind() Behaviour {
	return Behaviour{
		Name: "flood-kind", Hides: true, Does: "floods one kind of message; flood:KIND floods that one, as in flood:RTT-PING", Noisy: true,
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			kinds := FloodKinds()
			return h.kindFlooder(inner, kinds[h.Rand.IntN(len(kinds))])
		},
	}
}

// floodOf is the flood of the kind of that name.
func floodOf(name string) (Behaviour, bool) {
	for _, kind := range FloodKinds() {
		if kind.String() == name {
			return Behaviour{
				Name: "flood:" + name, Hides: kind == wire.KindPreorderRequest,
				Does: "floods well-formed " + name + "s that are not needed", Noisy: true,
				Wrap: func(h *Host, inner core.Machine) core.Machine { return h.kindFlooder(inner, kind) },
			}, true
		}
	}
	return Behaviour{}, false
}

// kindFlooder sends eight messages of a kind at once, again and again, of the view that the replica is in.
func (h *Host) kindFlooder(inner core.Machine, kind wire.Kind) core.Machine {
	return h.flooder(inner, 8, group.SetOf(h.Self), func(view uint64) wire.Message { return h.junkOf(kind, view) })
}

// flooder sends count messages of junk after each pause. junk gets the highest view that a witness has reported.
func (h *Host) flooder(inner core.Machine, count int, witnesses group.Set,
	junk func(view uint64) wire.Message) core.Machine {
	view := uint64(1)
	return &actor{host: h, Machine: inner,
		hears: func(_ *actor, env *wire.Envelope) {
			if m, ok := env.Msg.(*wire.Turnaround); ok && witnesses.Has(env.Sender) {
				view = max(view, m.View)
			}
		},
		acts: func(_ *actor, _ clock.Instant, put func(effect.Send)) {
			for range count {
				put(effect.Send{To: h.some(), Class: wire.Bounded, Msg: junk(view)})
			}
		}}
}
