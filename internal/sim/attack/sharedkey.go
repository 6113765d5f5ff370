package attack

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// sharedKey is what an accomplice can do that has an ally's key: it says yes to everything in the names of both, and so does the ally.
func sharedKey() Behaviour {
	return Behaviour{
		Name: "shared-key", Does: "shares its key with its allies, and votes for everything under all their identities",
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			var pending []effect.Send
			return &actor{host: h, Machine: inner,
				hears: func(a *actor, env *wire.Envelope) {
					if env.Sender == h.Self || len(pending) >= memory {
						return
					}
					for _, s := range h.endorse(env) {
						pending = append(pending, s)
						for ally := range h.Allies.Without(h.Self).All() {
							if h.SignAs != nil {
								pending = append(pending, effect.Send{To: s.To, Class: s.Class, Signed: h.SignAs(ally, s.Msg)})
							}
						}
					}
					a.next = 0
				},
				acts: func(_ *actor, _ clock.Instant, put func(effect.Send)) {
					for _, s := range pending {
						put(s)
					}
					pending = pending[:0]
				}}
		},
	}
}
