package release1

import (
	"math"

	"github.com/primebft/prime/internal/compat/image"
	"github.com/primebft/prime/internal/compat/release2"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// Behaviour is what the logs of release 1 begin with.
const Behaviour = 5

// Core is a replica of release 1 that takes and gives what one of today does.
type Core struct{ release2.Shared }

// New returns a replica that has seen nothing. It is an error if the configuration cannot work.
func New(cfg core.Config) (*Core, error) {
	s, err := release2.NewShared(cfg, true)
	if err != nil {
		return nil, err
	}
	return &Core{s}, nil
}

// Step implements core.Machine.
func (c *Core) Step(now clock.Instant, in core.Input, out *effect.Output) {
	c.Shared.Step(now, in, out)
	if in.Message != nil && !exact(in.Message.Kind) {
		out.Known = false
	}
}

// exact reports whether release 1 was right when it said of a message of this kind that it was known: nothing changed
// then. Of others it said so although they change how and when it answers its peers, and by that when it wants to be
// stepped next, from which it tells whether it stood still. For the other kinds the shared core sets Known as release 2
// did, so they must not be added here.
func exact(k wire.Kind) bool {
	switch k {
	case wire.KindPreorderRequest, wire.KindPrePrepare, wire.KindPrepare, wire.KindCommit, wire.KindReport:
		return true
	}
	return false
}

// Status returns where the replica is. Release 1 has no limit on the leader's usual turnaround time.
func (c *Core) Status() core.Status {
	s := c.Shared.Status()
	s.Judgement.Usual = math.MaxInt64
	return s
}

// Anchor returns the ordinal of the last checkpoint that was due or installed, from which the core counts to the next.
func (c *Core) Anchor() uint64 {
	executed, _, _ := c.Progress()
	return executed - uint64(c.Uncheckpointed())
}

// Layout is how release 1 writes images. Types have moved since; release 1 knows them by their old names.
func Layout() (*image.Layout[release2.Kept], error) {
	return image.OfRelease1[release2.Kept](Behaviour, "prime/internal/compat/release1/core", "prime/internal/core",
		"prime/internal/compat/release2/core", "prime/internal/core", "release2.", "record.",
		"recon.originParts", "recon.lane")
}
