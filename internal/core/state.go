package core

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// State is what executing everything up to now has left behind, as a checkpoint has it; its ordinal is 0 if nothing was
// executed.
func (r *Replica) State() *effect.State {
	return &effect.State{
		Ordinal: r.executed(), Time: r.time, Vector: r.vector, Chain: r.link, Transfers: slices.Clone(r.transfers.last),
		Sessions: r.sessions.AppendState(nil),
	}
}

// Numbers is, for each client, the number up to which its updates count as used, and the ordered time of the last
// executed ordinal, Unix nanoseconds.
func (r *Replica) Numbers(clients []wire.ClientID) (used []uint64, ordered int64) {
	for _, client := range clients {
		used = append(used, r.sessions.Used(client, r.time))
	}
	return used, r.time
}
