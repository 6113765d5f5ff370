package host

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
)

// Who was away for long gets the state of a checkpoint that others vouch for, and what came after it. If checkpoints
// fail for long, or their votes are lost with the power, nobody may hold what came after the last one. The next one
// mends that, unless nothing more is executed, perhaps because the quorum needs just that replica. So a replica that
// comes to rest like that makes a checkpoint as of its last ordinal and votes for it. All that are not away come to
// rest at the same one.

// restTime is how long nothing was executed when a replica is at rest.
const restTime = 5 * time.Second

// The checkpoint with which an epoch began has another form than one that would be made of the same ordinal there. It
// must not be replaced: whoever comes later knows it by its digest, and the quorum may need him.

// rest is how long a replica has been at rest.
type rest struct {
	at      uint64        // last ordinal that was executed when this was looked at
	lookAt  clock.Instant // again
	wanted  uint64        // ordinal of the checkpoint that is made because of that
	claimed uint64        // ordinal of the last such one that this replica has voted for
}

// settle has a checkpoint made if the replica is at rest and others could not come back.
func (h *Host) settle() {
	r, limits := &h.rest, &h.cfg.Core.Limits
	if h.now < r.lookAt || limits.CheckpointOrdinals == 0 && limits.CheckpointBytes == 0 {
		return
	}
	r.lookAt = h.now.Add(restTime)
	if executed, _, _ := h.core.Progress(); executed != r.at {
		r.at = executed
		return
	}
	if r.at == r.claimed || r.at == h.cfg.Began || h.scheduler.making.ordinal != 0 || h.end.Decided != 0 {
		return
	}
	if s := h.core.Status(); s.Collected <= s.Stable {
		return
	}
	r.wanted = r.at
	h.makeQuietly(h.core.State())
}

// makeQuietly has a checkpoint made that is not due.
func (h *Host) makeQuietly(state *effect.State) {
	h.out.Deliver = append(h.out.Deliver, h.quiet(state))
}

// quiet is what has such a checkpoint made.
func (h *Host) quiet(state *effect.State) effect.Delivery {
	h.scheduler.making, h.scheduler.quiet, h.scheduler.quietOrdinal = point{ordinal: state.Ordinal}, true, state.Ordinal
	return effect.Delivery{Ordinal: state.Ordinal, Time: state.Time, State: state, Quiet: true}
}
