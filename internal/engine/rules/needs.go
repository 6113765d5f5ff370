package rules

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/wire"
)

// Needs returns which messages a core still has a use for. A frozen core reports only its ordinals, so it is given all
// shares and requests.
func Needs(c Core) (n wire.Needs) {
	if current, ok := c.(*core.Replica); ok {
		return current.Needs()
	}
	n.Executed, n.Ordered, n.Farthest = c.Progress()
	return n
}
