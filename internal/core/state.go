package core

import (
	"slices"

	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// State is what executing everything up to now has left behind, as a checkpoint has it; its ordinal is 0 if nothing was
// executed.
func (r *Replica) State() *effect.State {
	s := &effect.State{
		Ordinal: r.executed(), Time: r.time, Vector: r.vector, Chain: r.link, Transfers: slices.Clone(r.transfers.last),
		Sessions: r.sessions.AppendState(nil),
	}
	if feature.CheckpointSchedule.In(r.cfg.Rules) && r.since.ordinals > 0 {
		s.Since = effect.Since{Ordinals: uint64(r.since.ordinals), Bytes: uint64(r.since.bytes), Time: r.checkpointed}
	}
	return s
}

// Checkpoints returns the CHECKPOINT votes that the replica knows. The caller must not change them.
func (r *Replica) Checkpoints() *checkpoint.State { return r.checkpoints }

// SingleStep sets whether a step executes at most one ordinal, so that the owner can take the State after each.
func (r *Replica) SingleStep(is bool) { r.single = is }

// SessionRefusal returns Duplicate or Expired if an update can never take effect, and otherwise 0.
func (r *Replica) SessionRefusal(client wire.ClientID, seq uint64) effect.Why {
	return r.sessions.Executed(client, seq)
}

// Numbers is, for each client, the number up to which its updates count as used, and the ordered time of the last
// executed ordinal, Unix nanoseconds.
func (r *Replica) Numbers(clients []wire.ClientID) (used []uint64, ordered int64) {
	for _, client := range clients {
		used = append(used, r.sessions.Used(client, r.time))
	}
	return used, r.time
}
