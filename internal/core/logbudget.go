package core

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// Only a message that changes the state is logged, and windows limit how often most kinds can do that. But a summary, a
// NEW-LEADER and a CHECKPOINT replace their predecessors, so a Byzantine replica could count up at line speed.
// Beyond the windows, each of these kinds has a budget for each peer (docs/adr/0069-rates.md). A correct peer
// draws on it only while this replica is far behind.
const (
	logDivisor = 4 // of limits.origin_rate
	logBurst   = time.Second
)

// receiveWithinBudget handles a message, unless it needs a budget that its sender has used up.
func (r *Replica) receiveWithinBudget(now clock.Instant, env *wire.Envelope, out *effect.Output) {
	if out.Past || env.Sender == r.cfg.Self || !r.cfg.Group.Has(env.Sender) {
		r.receive(now, env, out)
		return
	}
	budget := r.logBudget(env)
	rate := clock.ByteRate{PerSecond: r.cfg.Limits.OriginRate / logDivisor, Burst: logBurst}
	if budget == nil {
		r.receive(now, env, out)
	} else if now < budget.Next(rate) {
		out.Emit(trace.Event{Kind: trace.Dropped, Peer: env.Sender, Reason: "exceeds its log budget"})
	} else if r.receive(now, env, out); !out.Known {
		budget.Spend(now, rate, len(env.Raw))
	}
}

// logBudget returns the budget that a peer's message needs, or nil if a window limits it.
func (r *Replica) logBudget(env *wire.Envelope) *clock.Budget {
	a := &r.accounts[env.Sender.Index()]
	switch m := env.Msg.(type) {
	case *wire.Summary:
		if !r.preorder.Advances(env) {
			return &a.summaries
		}
	case *wire.SummaryMatrix:
		if !slices.ContainsFunc(m.Rows, r.preorder.Advances) {
			return &a.matrices
		}
	case *wire.NewLeader:
		if m.View > r.order.View()+maxAhead {
			return &a.elections
		}
	case *wire.StateProof: // one with a threshold signature replaces its predecessor, too
		return &a.proofs
	case *wire.Checkpoint:
		if m.Ordinal > r.executed()+uint64(ViewWindow(r.cfg.Limits)) {
			return &a.checkpoints
		}
	}
	return nil
}
