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
		Sessions: r.table().AppendState(nil),
	}
}

// Numbers is, for each client, the number up to which its updates count as used, and the ordered time of the last
// executed ordinal, Unix nanoseconds. It must not be called with Release1.
func (r *Replica) Numbers(clients []wire.ClientID) (used []uint64, ordered int64) {
	for _, client := range clients {
		used = append(used, r.sessions.Used(client, r.time))
	}
	return used, r.time
}

// table has the methods that the session tables of both releases share.
type table interface {
	Len() int
	Executed(wire.ClientID, uint64) effect.Why
	AppendState([]byte) []byte
}

func (r *Replica) table() table {
	if r.cfg.Release1 {
		return r.sessions1
	}
	return r.sessions
}

// Uncheckpointed returns how many ordinals were executed since a checkpoint was due or installed.
func (r *Replica) Uncheckpointed() int { return r.since.ordinals }
