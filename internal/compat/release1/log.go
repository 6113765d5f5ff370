package release1

import (
	frozen "github.com/primebft/prime/internal/compat/release1/core"
	"github.com/primebft/prime/internal/core"
)

// Release 1 refuses a log whose JSON has a field that it does not know, even an empty one. So its logs are written
// from its own types, which never change, and not from today's, which grow.

// Began is what a log of release 1 begins with, and each image in it.
type Began struct {
	Behaviour uint32
	Wall      int64
	Seed      [32]byte
	Limits    frozen.Limits
	Timing    frozen.Timing
}

// LoggedBegan is what release 1 logs of a core that is made with these.
func LoggedBegan(wall int64, seed [32]byte, l core.Limits, t core.Timing) Began {
	return Began{Behaviour: Behaviour, Wall: wall, Seed: seed, Limits: limits(l), Timing: timing(t)}
}

// LoggedResumed is what release 1 logs of r: what its core is given.
func LoggedResumed(r *core.Resumed) *frozen.Resumed { return input(core.Input{Resumed: r}).Resumed }
