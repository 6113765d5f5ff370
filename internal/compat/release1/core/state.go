package core

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
)

// State is what executing everything up to now has left behind, as a checkpoint has it; its ordinal is 0 if nothing was
// executed.
func (r *Replica) State() *effect.State {
	return &effect.State{
		Ordinal: r.executed(), Time: r.time, Vector: r.vector, Chain: r.link, Transfers: slices.Clone(r.transfers.last),
		Sessions: r.sessions.AppendState(nil),
	}
}
