package verifiedtest

import (
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/lab/intercept"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/node"
)

// Ahead is an option for replicas whose clocks are ahead by what the function returns for them at the time.
func Ahead(by func(replica int) time.Duration) prime.Option {
	return intercept.Core(func(c node.WrapContext, m core.Machine) core.Machine {
		return fast{m, func() time.Duration { return by(int(c.Self)) }}
	})
}

// fast is a replica that follows the protocol, and whose clock may be ahead.
type fast struct {
	core.Machine
	by func() time.Duration
}

func (f fast) Step(now clock.Instant, in core.Input, out *effect.Output) {
	before := len(out.Sends)
	f.Machine.Step(now, in, out)
	wall := time.Now().Add(f.by()).UnixNano()
	for _, send := range out.Sends[before:] {
		switch m := send.Msg.(type) {
		case *wire.Summary:
			m.Time = max(m.Time, wall)
		case *wire.Clock:
			m.Time = max(m.Time, wall)
		}
	}
}
