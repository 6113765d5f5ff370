package soak

import (
	"time"

	"github.com/primebft/prime/internal/engine/bound"
)

// present returns the number of correct replicas that are running.
func (l *life) present() (count int) {
	for _, d := range l.lives {
		if d.up && !d.liar() && d.asleep <= l.now {
			count++
		}
	}
	return count
}

// recovery returns the recovery time of a replica that needs a checkpoint, at the current speed of disks and snapshots.
func (l *life) recovery() time.Duration {
	outage := bound.Outage{Checkpoint: true}
	for _, d := range l.lives {
		if !d.liar() {
			outage.Snapshot = max(outage.Snapshot, d.snapshot)
		}
	}
	return bound.Compute(l.settings(), l.delays()).Recovery(outage)
}

// serve counts a period in which a quorum was present. It does not count for the updates of a recovering replica, and
// for no update if the quorum needs that replica.
func (j *judge) serve(period time.Duration) {
	l := j.l
	var recovering []*dweller
	for _, d := range l.lives {
		if j.recovering(d, period) && d.asleep <= l.now {
			recovering = append(recovering, d)
		}
	}
	if len(recovering) > 0 && l.present()-len(recovering) < l.plan.group.Quorum() {
		return
	}
	j.served += period
	for _, d := range recovering {
		for _, u := range d.pending {
			u.served += period
		}
	}
}

// recovering accounts for a period, and reports whether a replica needs a checkpoint after an injected fault and is
// still within its recovery time. After that time it counts as stable, whether or not it has caught up.
func (j *judge) recovering(d *dweller, period time.Duration) bool {
	l := j.l
	if !d.up || d.liar() || int(d.state.Ordinal)+l.plan.limits.History >= len(j.ordinals) {
		d.lacking, d.recovery = 0, 0
		return false
	}
	if d.lacking += period; d.lacking > 4*l.plan.limits.CheckpointTime+momentOfGrace {
		l.fail("%s is too far behind for catch-up, and has received no checkpoint for %v", d.ID, d.lacking)
	}
	if d.fails { // recovery begins when snapshots succeed again
		d.recovery = max(d.recovery, d.lacking+l.recovery())
	} else if l.now <= j.recovered {
		d.recovery = max(d.recovery, l.recovery())
	}
	return d.lacking <= d.recovery
}
