package release2

import (
	"github.com/primebft/prime/internal/compat/image"
	frozen "github.com/primebft/prime/internal/compat/release2/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Kept is what an image of release 1 or 2 has, in the order in which it has it.
type Kept struct {
	Core   *frozen.Replica
	Last   clock.Instant
	Unsaid []Unsaid
	Jobs   []effect.Job
}

// Unsaid is a message that the core wanted to send, and whose signed copy had not come back.
type Unsaid struct {
	To      group.Set
	Class   wire.Class
	Message *wire.Envelope
}

// Layout is how release 2 writes images. Types have moved since; release 2 knows them by their old names.
func Layout() (*image.Layout[Kept], error) {
	return image.Of[Kept](Behaviour, "prime/internal/compat/release2/core", "prime/internal/core",
		"release2.Kept", "rules.currentKept", "release2.", "rules.", "recon.originParts", "recon.lane")
}
