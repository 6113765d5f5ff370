// Package outcome decides what a caller may be told about an update: that it was executed, that it never will be, or
// that this is unknown. It does no I/O. Package client and a replica's own client both use it. See
// docs/adr/0094-outcomes.md.
package outcome

import (
	"cmp"
	"errors"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/internal/proto/wire"
)

// Verdict answers whether an update was executed.
type Verdict = api.Outcome

// The verdicts.
const (
	Unknown  = api.Unknown
	Executed = api.Executed
	Never    = api.NotExecuted
)

// ErrResultsDiffer is client.ErrResultsDiffer.
var ErrResultsDiffer = api.ErrResultsDiffer

// ErrCongested is the cause of an unknown outcome if replicas were overloaded, but a correct one may hold the update.
// It does not match ErrOverloaded, after which older programs submit an update again.
var ErrCongested = errors.New("the replicas are overloaded")

// Of returns the verdict that the error of a call stands for.
func Of(err error, resumed bool) Verdict { return api.OutcomeOf(err, resumed) }

// Position is a point in the ordered stream.
type Position struct {
	Epoch   uint32
	Ordinal uint64
}

// Compare orders positions in time.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Epoch, q.Epoch), cmp.Compare(p.Ordinal, q.Ordinal))
}

// Identity tells an update apart from others with the same key and number.
type Identity struct {
	Payload wire.Digest // SHA-256
	Born    Position    // executed before the update was first sent; zero if unknown, as for a resumed update
}

// Use is a replica's statement about a number that can no longer be executed. Zero fields state nothing.
type Use struct {
	Payload wire.Digest // of the update that was executed under the number
	Epoch   uint32      // no ordinal of this epoch or a later one was reused before the statement
	Before  uint64      // if an update was executed, then at a lower ordinal than this
}

// Excludes reports whether the update is never executed, if the statement is true. Ordinals prove nothing if a reset
// or a forced reconfiguration may have reused them since the update was born.
func (u Use) Excludes(id Identity) bool {
	if u.Payload != (wire.Digest{}) && u.Payload != id.Payload {
		return true
	}
	return u.Before != 0 && u.Before-1 <= id.Born.Ordinal && u.Epoch <= id.Born.Epoch && id.Born != Position{}
}
