package core

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
)

// A group that has nothing to order still talks: about who leads, how fast, and how far everybody is. A durable replica logs that, and
// only a checkpoint shortens its log. So a replica that has executed nothing for Limits.CheckpointTime introduces a request without
// updates, a beat: it is ordered like any other, its ordinal has a later time, and by that a checkpoint is due.

// Beat makes a beat due in the next step. The request is logged as a fact, so a replay needs no input for this call.
func (r *Replica) Beat() { r.beatAt = 0 }

// beat introduces one if it is time to.
func (r *Replica) beat(now clock.Instant, out *effect.Output) {
	if now >= r.beatAt {
		r.beatAt = r.nextBeat(now)
		r.preorder.Beat(now, out)
	}
	if now >= r.fillAt && r.fills() {
		r.preorder.Beat(now, out)
	}
}

// fills reports whether the replica needs beats to get past the ordinals from which it abstains. Otherwise a cluster
// that is idle would count on its vote, and miss it at the next update. It waits until fillAt for what others have
// ordered meanwhile, and for the end of a view that its leader has given up.
func (r *Replica) fills() bool {
	return r.order.Abstains() != 0 && !r.order.Resigned() && r.known() <= r.executed()
}

func (r *Replica) fillDeadline() clock.Instant {
	if r.fillAt <= r.now || r.order.Abstains() == 0 {
		return clock.Never
	}
	return r.fillAt
}

// nextBeat is when the next beat is due if nothing is executed until then; Never if checkpoints are not due by time.
func (r *Replica) nextBeat(now clock.Instant) clock.Instant {
	if interval := r.cfg.Limits.CheckpointInterval; interval > 0 && r.filled() { // a checkpoint is postponed
		return now.Add(interval)
	}
	if r.cfg.Limits.CheckpointTime == 0 {
		return clock.Never
	}
	return now.Add(r.cfg.Limits.CheckpointTime)
}

// overdue reports whether a checkpoint is due by ordered time alone. The first ordinal that has a time is where that begins.
func (r *Replica) overdue() bool {
	if r.checkpointed == 0 {
		r.checkpointed = r.time
	}
	l := &r.cfg.Limits
	return l.CheckpointTime > 0 && r.time-r.checkpointed >= int64(l.CheckpointTime)
}
