package host

import (
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/checkpoint"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// A returning replica needs a checkpoint with f+1 votes, and the ordinals after it. If checkpoints have failed or were
// skipped, its peers may have discarded those ordinals, and the next scheduled checkpoint may never come because the
// quorum needs that replica. While a peer is in this gap, a checkpoint is due after every ordinal, including the
// current one. The scheduler's ranks select common ones.

const (
	// gapCheck is the shortest time between two checks for a gap, which bounds the cost of a flood of STATUS messages.
	gapCheck = 100 * time.Millisecond
	// gapMemory is how long one STATUS counts. A replica sends at least one per second.
	gapMemory = 3 * time.Second
	// gapGrace is how long a replica waits for a scheduled checkpoint before feature.CheckpointSchedule. There, a peer
	// that installs an unscheduled one loses the common schedule.
	gapGrace = 5 * time.Second
)

// historyGap is what a replica knows about peers that need ordinals that it has discarded.
type historyGap struct {
	collected, stable uint64        // of the core at the last check
	checkAt           clock.Instant // earliest next check
	wantedUntil       clock.Instant // a peer is behind collected until then
	from              clock.Instant // when unscheduled checkpoints begin, if the scheduler is urgent
}

// votes returns the CHECKPOINT votes that this replica knows.
func (h *Host) votes() *checkpoint.State {
	if c, ok := h.core.(*core.Replica); ok {
		return c.Checkpoints()
	}
	return h.frozenVotes
}

// watchGap updates the scheduler's mode after a message, which may be nil.
func (h *Host) watchGap(env *wire.Envelope) {
	g, limits := &h.gap, &h.cfg.Core.Limits
	if env == nil || limits.CheckpointOrdinals == 0 && limits.CheckpointBytes == 0 {
		return
	}
	switch m := env.Msg.(type) {
	case *wire.Status:
		if executed, _, _ := h.core.Progress(); m.Executed < executed && h.now >= g.checkAt {
			s := h.core.Status()
			g.collected, g.stable, g.checkAt = s.Collected, s.Stable, h.now.Add(gapCheck)
		}
		if m.Executed < g.collected && env.Sender != h.cfg.Core.Self {
			g.wantedUntil = h.now.Add(gapMemory)
		}
	case *wire.Checkpoint, *wire.CheckpointProof:
	default:
		return
	}
	h.setUrgent(h.now < g.wantedUntil && h.served() < g.collected)
}

// served returns the newest checkpoint that a returning replica can fetch.
func (h *Host) served() uint64 {
	votes := h.votes()
	if h.gap.stable > votes.Stable().Ordinal { // the frozen core has it from an image
		return max(h.gap.stable, votes.Served())
	}
	return votes.Served()
}

// setUrgent records whether a peer is in the gap.
func (h *Host) setUrgent(is bool) {
	if is == h.scheduler.urgent {
		return
	}
	h.scheduler.setUrgent(is)
	if h.gap.from = h.now; !feature.CheckpointSchedule.In(h.cfg.Core.Rules) {
		h.gap.from = h.now.Add(gapGrace)
	}
	if c, ok := h.core.(*core.Replica); ok {
		c.SingleStep(is)
	}
}

// closeGap begins a checkpoint of the last executed ordinal if a peer is in the gap. It runs after every step, and that
// peer's STATUS messages cause steps, so it needs no timer.
func (h *Host) closeGap() {
	if h.now >= h.gap.wantedUntil {
		h.setUrgent(false)
	}
	// A peer that installed a checkpoint after the decision would not know that the epoch ends.
	if !h.scheduler.urgent || h.now < h.gap.from || h.end.Decided != 0 {
		return
	}
	executed, _, _ := h.core.Progress()
	// Peers know the epoch's first checkpoint by its digest, and it has another form.
	if executed == h.cfg.Began {
		return
	}
	ok, abandoned := h.scheduler.unscheduled(h.now, executed)
	if !ok {
		return
	}
	h.out.Abandoned = abandoned
	if n := len(h.out.Deliver); n > 0 && h.out.Deliver[n-1].Jump == nil {
		h.out.Deliver[n-1].State = h.core.State()
		return
	}
	h.checkpointNow(h.core.State())
}

// checkpointNow has the owner write a checkpoint of the last delivered ordinal.
func (h *Host) checkpointNow(s *effect.State) {
	h.out.Deliver = append(h.out.Deliver, effect.Delivery{Ordinal: s.Ordinal, Time: s.Time, State: s, Quiet: true})
}
