package attack

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// silentHelper vouches for what was executed, and tells nobody what it was.
func silentHelper() Behaviour {
	return Behaviour{
		Name: "silent-helper", Does: "answers OUTLINE-ASKs, and no SEGMENT-ASK", Apart: true,
		Wrap: edit(func(_ *Host, s effect.Send, put func(effect.Send)) {
			if _, ok := s.Msg.(*wire.Segment); !ok {
				put(s)
			}
		}),
	}
}

// slowHelper tells what was executed as late as it can without saying nothing.
func slowHelper() Behaviour {
	return Behaviour{
		Name: "slow-helper", Does: "holds every SEGMENT back for a long time", Apart: true,
		Wrap: func(h *Host, inner core.Machine) core.Machine {
			return &hoarder{host: h, Machine: inner, holds: wire.KindSegment, serves: addressees,
				fixed: func() time.Duration { return 10 * h.Pause }}
		},
	}
}
