package release1

import (
	"github.com/primebft/prime/internal/compat/image"
	frozen "github.com/primebft/prime/internal/compat/release1/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Kept is what an image of release 1 has, in the order in which it has it.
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

// Layout is how release 1 writes images. Types have moved since; release 1 knows them by their old names.
func Layout() (*image.Layout[Kept], error) {
	return image.OfRelease1[Kept](Behaviour, "prime/internal/compat/release1/core", "prime/internal/core",
		"prime/internal/compat/release2/core", "prime/internal/core", "release1.", "record.")
}
