package host

import (
	"reflect"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
)

// stableOf returns the stable checkpoint that a core has stored, or nil. A core announces each one only once, so after
// a start from an image, its owner would otherwise know none until the next.
func stableOf(c rules.Core) *effect.Stable {
	s := effect.Stable{Ordinal: c.Status().Stable}
	if s.Ordinal == 0 {
		return nil
	}
	if current, ok := c.(*core.Replica); ok {
		s = current.Checkpoints().Stable()
		return &s
	}
	// The frozen cores have no accessor for the digest.
	digest := reflect.ValueOf(c).Elem().FieldByName("checkpoints").Elem().FieldByName("stable").FieldByName("Digest")
	copy(s.Digest[:], digest.Bytes())
	return &s
}
