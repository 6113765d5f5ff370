package soak

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
)

// checker is the state of the mode's checks. Latency is measured in service time, which passes only while a quorum of
// correct replicas has been available for the grace period.
type checker struct {
	served    time.Duration   // service time so far
	countedAt clock.Instant   // when served was last updated
	settled   clock.Instant   // from when service time passes; Never while there is no quorum
	recovered clock.Instant   // when the recovery time of all injected faults ends
	closest   float64         // the highest ratio of a latency to its bound
	faults    int             // injected
	recent    []wire.ClientID // least recently used first
	evicted   int             // sessions
	measureAt clock.Instant   // when the sizes of the cores are next checked
	gauge     *check.Gauge
}

// pendingUpdate is an update that a correct replica has accepted.
type pendingUpdate struct {
	served  time.Duration // the service time at its acceptance
	allowed time.Duration // its bound
}

// grace is the time in which a returning replica replays its WAL and catches up.
const grace = 3 * time.Second

// delays returns the current delays of links and disks. The PONG hold outlasts a period of slow commits (see "Disks" in
// docs/spec/latency-bound.md). It is the only delay that is observed, and checkPongHold limits it.
func (s *simulation) delays() bound.Delays {
	d := bound.Delays{Bounded: s.plan.net.LatencyMax, Timely: s.plan.net.TimelyMax}
	for _, r := range s.correct {
		if d.Commit = max(d.Commit, r.Commit); r.Up() {
			d.PongHold = max(d.PongHold, r.Replica.Host.Patience())
		}
	}
	return d
}

// bound is the latency bound for an update that is accepted now.
func (s *simulation) bound() time.Duration { return check.AfterFaults(s.settings, s.delays()) }

// changed is called when replicas have become available or unavailable, or the speed of disks has changed.
func (s *simulation) changed() {
	s.count()
	s.allowRecovery()
	if s.settled = clock.Never; s.present() >= s.plan.group.Quorum() {
		s.settled = s.Now.Add(grace)
	}
	s.extendBounds()
}

func (s *simulation) allowRecovery() { s.recovered = max(s.recovered, s.Now.Add(s.recovery())) }

// extendBounds gives every pending update at least the bound of an update that is accepted now.
func (s *simulation) extendBounds() {
	allowed := s.bound()
	for _, r := range s.correct {
		for _, u := range r.pending {
			u.allowed = max(u.allowed, allowed)
		}
	}
}

// count updates the service time.
func (s *simulation) count() {
	if from := max(s.countedAt, s.settled); from < s.Now {
		s.serve(s.Now.Sub(from))
	}
	s.countedAt = s.Now
}

// submit gives the replica updates, and times the first.
func (r *replica) submit(updates ...wire.Update) {
	s, process := r.sim, r.Replica
	s.count()
	r.pending[check.KeyOf(&updates[0])] = &pendingUpdate{served: s.served, allowed: s.bound()}
	s.report.Accepted += len(updates)
	process.Offer(func(now clock.Instant) { process.Host.Step(now, core.Input{Submit: updates}) })
}

// OnExecute checks the latency of the replica's own updates.
func (r *replica) OnExecute(d *effect.Delivery, first bool) {
	s := r.sim
	if d.Jump != nil {
		clear(r.pending) // the checkpoint may include them
		return
	}
	s.count()
	for _, u := range d.Dropped {
		if r.pending[check.UpdateKey{Client: u.Client, Seq: u.Seq}] != nil {
			s.Fatalf("%s executes update %d of a client without effect, for reason %d", r.Number, u.Seq, u.Why)
		}
	}
	for i := range d.Updates {
		key := check.KeyOf(&d.Updates[i])
		if first {
			s.useSession(key.Client)
			s.clients.executed(key)
		}
		u := r.pending[key]
		if u == nil {
			continue
		}
		delete(r.pending, key)
		if s.report.Updates++; s.served > u.served {
			s.report.Judged++
		}
		if took := s.served - u.served; took > u.allowed {
			s.Fatalf("%s executes an update after %v; the bound is %v", r.Number, took, u.allowed)
		} else if ratio := float64(took) / float64(u.allowed); ratio > s.closest {
			s.closest, s.report.Slowest, s.report.Bound = ratio, took, u.allowed
		}
	}
}

// useSession counts the evictions from the session table.
func (s *simulation) useSession(c wire.ClientID) {
	if at := slices.Index(s.recent, c); at >= 0 {
		s.recent = slices.Delete(s.recent, at, at+1)
	} else if len(s.recent) >= min(s.settings.Limits.Sessions, 64) {
		s.recent = s.recent[1:]
		s.evicted++
	}
	s.recent = append(s.recent, c)
}

// OnOutput checks the reasons for which a replica refuses the updates of regular clients.
func (r *replica) OnOutput(out *host.Output) bool {
	s := r.sim
	if r.Byzantine() {
		return true
	}
	s.report.Accepted -= len(out.Refused)
	for _, u := range out.Refused {
		key := check.UpdateKey{Client: u.Client, Seq: u.Seq}
		switch {
		case r.pending[key] == nil:
		case u.Why == effect.Expired:
			s.Fatalf("%s rejects an update as expired although the client's clock is right", r.Number)
		case u.Why == effect.Crowded:
			s.Fatalf("%s has no free session for a client, although it has few clients", r.Number)
		}
		delete(r.pending, key)
	}
	if out.ImageSkipped || out.Full {
		s.Logf("the log of %s is nearly full: %d bytes", r.Number, r.Replica.Log.Extent().Bytes)
	}
	return true
}

// OnInput gives every update more time while a replica accepts no input because its WAL is nearly full. That must end
// within a minute.
func (r *replica) OnInput() {
	s := r.sim
	if r.Byzantine() || !r.Replica.Host.Congested() {
		r.congestedAt, r.congested = 0, 0
		return
	}
	if more := s.Now.Sub(r.congestedAt); r.congestedAt != 0 {
		if r.congested += more; r.congested > time.Minute {
			s.Fatalf("%s has accepted no new input for %v: its log has %d bytes", r.Number, r.congested,
				r.Replica.Log.Extent().Bytes)
		}
		for _, other := range s.correct {
			for _, u := range other.pending {
				u.allowed += more
			}
		}
	}
	r.congestedAt = s.Now
}

// allowedViews is how many views the faults explain. Each fault may replace the leader, and a successor that is down or
// Byzantine. In the beginning, replicas also have to learn the time of a commit.
func (s *simulation) allowedViews() uint64 { return uint64(10 + 2*s.faults) }

// checkLimits runs once a second.
func (s *simulation) checkLimits() {
	s.count()
	s.extendBounds() // a slow commit can end, and raise the PONG hold, after its disk has recovered
	if view, limit := s.epoch.View, s.allowedViews(); view > limit {
		s.Fatalf("view %d after %d faults, which justify %d: correct leaders are being replaced", view, s.faults, limit)
	}
	measure, sizes := s.Now >= s.measureAt, check.Sizes{Limits: s.settings.Limits, Group: s.plan.group}
	if measure {
		s.measureAt = s.Now.Add(s.plan.measureInterval)
	}
	for _, r := range s.correct {
		if !r.Up() {
			continue
		}
		s.report.LogBytes = max(s.report.LogBytes, r.Replica.Log.Extent().Bytes)
		s.checkPongHold(r)
		for key, u := range r.pending {
			if took := s.served - u.served; took > u.allowed {
				s.Fatalf("%s has accepted update %d but not executed it for %v; the bound is %v", r.Number, key.Seq, took,
					u.allowed)
				return
			}
		}
		if !measure {
			continue
		}
		if err := check.WithinLimits(r.Replica.Host.Core(), s.gauge, sizes); err != nil {
			s.Fatalf("%s: %v", r.Number, err)
		}
	}
}

// checkPongHold verifies that a replica's commits explain its PONG hold. The bound depends on the hold, so a wrong one
// would hide slow updates. A message waits for at most two commits and the pause between them. A busy replica can
// also mistake up to two check intervals of its own pause for such a wait. Only the size of the hold is checked here;
// TestBoundAfterSlowCommits checks that it expires.
func (s *simulation) checkPongHold(r *replica) {
	limit := 2*r.Stats.SlowestCommit + time.Millisecond + 2*s.settings.Timing.Suspect.Check
	if hold := r.Replica.Host.Patience(); hold > limit {
		s.Fatalf("%s holds PONGs for %v, but its commits explain only %v", r.Number, hold, limit)
	}
}
