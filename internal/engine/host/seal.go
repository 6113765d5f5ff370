package host

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
)

// Sealing is what has come of Host.Seal.
type Sealing int

const (
	SealBegun   Sealing = iota // the checkpoint is being made
	SealBusy                   // another one is: try again
	SealNothing                // nothing was executed that a checkpoint could hold
	SealOver                   // the epoch has its last ordinal already, by a change that was decided
)

// Seal has a checkpoint made of everything that the replica has executed. Nobody votes for it. It is for operators
// whose cluster has lost too many replicas to order, so that nothing is lost which a survivor has executed.
func (h *Host) Seal(now clock.Instant) Sealing {
	h.begin(now)
	if h.unconfirmed() && len(h.cut.held) > 0 { // no quorum is left to confirm the schedule
		h.confirm()
	}
	if h.IsOver() {
		return SealOver
	}
	if h.scheduler.making != 0 {
		return SealBusy
	}
	state := h.core.State()
	if state.Ordinal == 0 {
		return SealNothing
	}
	h.makeQuietly(state)
	return SealBegun
}

// SyncExecuted reports whether a restart would execute everything that the replica has executed. If not, it requests a
// commit of the log. Execution does not wait for the log, because peers normally repeat what a crash has lost.
func (h *Host) SyncExecuted() bool {
	j := h.journal
	if j == nil {
		return true
	}
	if executed, _, _ := h.core.Progress(); j.syncing.ordinal != executed {
		j.syncing.ordinal, j.syncing.mark, j.wanted = executed, j.given, j.given
	}
	return j.durable >= j.syncing.mark
}

// SealAside is Seal for a replica that takes part in nothing: whatever else it would say has to stay where it is. The
// owner carries out what it returns.
func (h *Host) SealAside() (deliver []effect.Delivery, what Sealing) {
	h.begin(h.now)
	pending := h.out.Deliver
	h.out.Deliver = nil
	what = h.Seal(h.now)
	deliver, h.out.Deliver = h.out.Deliver, pending
	return deliver, what
}

// IsOver reports whether the replica has executed the last ordinal of its epoch. It may remember that there is one, and
// have lost that with its power. If nobody else has it, survivors go on from what there is.
func (h *Host) IsOver() bool {
	executed, _, _ := h.core.Progress()
	return h.end.Cut != 0 && executed >= h.end.Cut
}
