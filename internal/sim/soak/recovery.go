package soak

import (
	"time"

	"github.com/primebft/prime/internal/engine/bound"
)

// present returns the number of correct replicas that are running.
func (s *simulation) present() (count int) {
	for _, r := range s.correct {
		if r.Available() {
			count++
		}
	}
	return count
}

// recovery returns the recovery time of a replica that needs a checkpoint, at the current speed of disks and snapshots.
func (s *simulation) recovery() time.Duration {
	outage := bound.Outage{Checkpoint: true}
	for _, r := range s.correct {
		outage.Snapshot = max(outage.Snapshot, r.Snapshot)
	}
	return bound.Compute(s.settings, s.delays()).Recovery(outage)
}

// serve counts a period in which a quorum was present. It does not count for the updates of a recovering replica, and
// for no update if the quorum needs that replica.
func (s *simulation) serve(period time.Duration) {
	var recovering []*replica
	for _, r := range s.correct {
		if s.recovering(r, period) && r.Available() {
			recovering = append(recovering, r)
		}
	}
	if len(recovering) > 0 && s.present()-len(recovering) < s.plan.group.Quorum() {
		return
	}
	s.served += period
	for _, r := range recovering {
		for _, u := range r.pending {
			u.served += period
		}
	}
}

// recovering accounts for a period, and reports whether a replica needs a checkpoint after an injected fault and is
// still within its recovery time. After that time it counts as stable, whether or not it has caught up.
func (s *simulation) recovering(r *replica, period time.Duration) bool {
	if !r.Up() || int(r.App.Ordinal)+s.settings.Limits.History >= len(s.epoch.History.Entries) {
		r.lacking, r.recovery = 0, 0
		return false
	}
	if r.lacking += period; r.lacking > 4*s.settings.Limits.CheckpointTime+grace {
		s.Fatalf("%s is too far behind for catch-up, and has received no checkpoint for %v", r.Number, r.lacking)
	}
	if r.FailOneIn > 0 { // recovery begins when snapshots succeed again
		r.recovery = max(r.recovery, r.lacking+s.recovery())
	} else if s.Now <= s.recovered {
		r.recovery = max(r.recovery, s.recovery())
	}
	return r.lacking <= r.recovery
}
