package epochs

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
)

// checker verifies that each epoch has one end, for which a quorum has voted, and that all members of the last epoch
// work after the fault phase.
type checker struct {
	sim      *simulation
	onProbe  func(key check.UpdateKey, took time.Duration) // sees each executed probe; may be nil
	moved    clock.Instant                                 // when the fault phase ended, or a later epoch began
	probes   map[check.UpdateKey]*probe                    // in flight
	probedIn *epoch                                        // the epoch in which they were submitted
}

// checkRefusals checks the updates that a correct replica refuses.
func (c *checker) checkRefusals(r *replica, out *host.Output) {
	s := c.sim
	for i := range out.Refused {
		refusal := &out.Refused[i]
		if refusal.Why == effect.Expired && s.clients.awaits(check.UpdateKey{Client: refusal.Client, Seq: refusal.Seq}) {
			s.Fatalf("%s rejects an update as expired that no replica has executed", r)
		}
	}
}

// checkEnding checks the end of an epoch that a correct replica reports.
func (c *checker) checkEnding(r *replica, ending host.Ending) {
	e, known := r.epoch, &r.epoch.ended
	if known.Decided == 0 {
		next := c.sim.decided(ending.Change)
		if next == nil || next.before != e {
			c.sim.Fatalf("%s ends its epoch by a reconfiguration without a quorum of votes", r)
			return
		}
		c.sim.Logf("%s: %s ends: change %x is decided by ordinal %d", r.machine, r, ending.Change[:4], ending.Decided)
		*known = ending
	}
	if ending.Cut != 0 && known.Cut == 0 {
		c.sim.Logf("%s: %s ends after ordinal %d", r.machine, r, ending.Cut)
		known.Cut = ending.Cut
	}
	if ending.Change != known.Change || ending.Cut != 0 && ending.Cut != known.Cut {
		c.sim.Fatalf("%s ends after ordinal %d by change %x, others after %d by %x", r, ending.Cut, ending.Change[:4],
			known.Cut, known.Change[:4])
	}
}

// checkSkip compares a skip with the true sequence of epochs. kept is the argument of membership.Changes.Skip.
func (c *checker) checkSkip(r *replica, to *epoch, kept uint64) {
	want := to.keptSince(r.epoch)
	if !r.epoch.hasBegun() { // a new member whose change was rebased
		want = 0
	}
	lacking := r.epoch.count(func(m *machine) bool {
		served := m.served(r.epoch.Cluster.Epoch)
		return m != r.machine && (m.Byzantine() || len(served) == 0 || served[0].Change.Before != r.epoch.Cluster.Digest())
	})
	switch s, epoch := c.sim, to.Cluster.Epoch; {
	case !r.epoch.hasBegun() && r.epoch.Cluster.FormerF > 0:
		s.Fatalf("%s skips to epoch %d under a lower f that is not confirmed", r, epoch)
	case !to.hasBegun():
		s.Fatalf("%s skips to an epoch %d that has not begun", r, epoch)
	case to.id(r.machine) == 0:
		s.Fatalf("%s skips to epoch %d, of which it is not a member", r, epoch)
	case r.progress().Executed > want:
		s.Fatalf("%s has executed ordinal %d, and skips a rollback to ordinal %d", r, r.progress().Executed, want)
	case kept != want:
		s.Fatalf("%s skips to epoch %d and keeps the ordinals up to %d instead of %d", r, epoch, kept, want)
	case lacking <= r.epoch.Group.F():
		s.Fatalf("%s skips to epoch %d, although only %d peers lack the next change", r, epoch, lacking)
	}
}

// checkClaim checks what a command says about its change if it ends in a stage, or is killed there.
func (c *checker) checkClaim(of *command, stage change.Stage) {
	s, claim := c.sim, stage.Claim()
	switch {
	case claim == change.Unchanged && slices.ContainsFunc(of.sent, s.mayBegin):
		s.Fatalf("a command claims in stage %q that nothing has changed, although it has sent a valid change", stage)
	case claim == change.Effective && !of.inEffect():
		s.Fatalf("a command claims in stage %q that its change is committed, which it is not", stage)
	}
}

// successor returns the epoch that follows e, or whose change e has committed; nil if there is none.
func (s *simulation) successor(e *epoch) *epoch { return cmp.Or(e.next, s.decided(e.ended.Change)) }

// mayBegin reports whether the change of an epoch has been committed, or still can be.
func (s *simulation) mayBegin(e *epoch) bool {
	next := s.successor(e.before)
	for next != nil && e.document.CanRebase(&next.Cluster) {
		next = s.successor(next)
	}
	return next == nil || next.document.Original().Digest() == e.document.Original().Digest()
}

// inEffect reports whether the cluster has committed the command's change, or another one with the same result.
func (c *command) inEffect() bool {
	switch {
	case c.kind == change.Reset:
		return c.base.next != nil && c.base.next.first() == c.base.next
	case c.next.Forced != nil:
		return slices.ContainsFunc(c.sim.machines, c.next.acceptedBy)
	}
	return slices.ContainsFunc(c.sim.epochs, func(e *epoch) bool {
		committed := e.Cluster.Epoch > c.base.Cluster.Epoch && (e.hasBegun() || e.before.ended.Change == e.change)
		return committed && change.LeadsTo(&c.next.document.Change, &e.Cluster, &e.document.Change.Operators)
	})
}

// decided is the epoch that begins by a change for which a quorum has voted; nil if there is none.
func (s *simulation) decided(change [32]byte) *epoch {
	if e := s.epochWith(change); e != nil && e.certificate != nil {
		return e
	}
	return nil
}

// checkOrdinal adds the checks of this mode to those of cluster.History.
func (c *checker) checkOrdinal(r *replica, d *effect.Delivery, first bool) {
	s, e := c.sim, r.epoch
	if d.Jump != nil {
		for key, p := range c.probes {
			if p.by == r.machine && e.History.Executed(key) { // the checkpoint includes it
				c.finishProbe(r, key, p)
			}
		}
		return
	}
	if e.History.Discards(e.Epoch, d.Ordinal) {
		return
	}
	c.finishProbes(r, d)
	if cut := e.ended.Cut; cut != 0 && d.Ordinal > cut {
		s.Fatalf("%s executes ordinal %d, and its epoch has ended after %d", r, d.Ordinal, cut)
	}
	if !first {
		return
	}
	if e.ended.Decided == d.Ordinal {
		if next := s.decided(e.ended.Change); next != nil && d.Time > next.document.Change.Until.UnixNano() {
			s.Fatalf("%s ends its epoch by a reconfiguration certificate that was ordered too late", r)
		}
	}
	for i := range d.Updates {
		c.checkUpdate(r, d.Ordinal, &d.Updates[i])
	}
	for i := range d.Dropped {
		dropped := &d.Dropped[i]
		if dropped.Why != effect.Duplicate && s.clients.awaits(check.UpdateKey{Client: dropped.Client, Seq: dropped.Seq}) {
			s.Fatalf("%s executes update %d of a client without effect, for reason %d", r, dropped.Seq, dropped.Why)
		}
	}
}

// checkUpdate checks an update that takes effect.
func (c *checker) checkUpdate(r *replica, ordinal uint64, u *wire.Update) {
	change := r.epoch.ended.Decided != 0 && bytes.Equal(u.Payload, c.sim.decided(r.epoch.ended.Change).certificate)
	own := r.epoch.Cluster.NoReplicaUpdates &&
		slices.ContainsFunc(r.epoch.machines, func(m *machine) bool { return m.identity() == u.Client })
	if string(u.Payload) == host.Filler || change || own {
		c.sim.Fatalf("%s delivers a replica-internal update to the application in ordinal %d", r, ordinal)
	}
	c.sim.clients.executed(check.KeyOf(u))
	if c.sim.plan.executed != nil {
		c.sim.plan.executed(u)
	}
}

// recoveryLimit is the time from the end of the fault phase, or from a later epoch change, until every member must be
// in the last epoch and execute updates.
const recoveryLimit = 30 * time.Second

// checkRecovery waits until all members work, and then begins the next rejuvenation or ends the run.
func (s *simulation) checkRecovery() {
	if s.over { // followers read for the last time
		return
	}
	c := &s.checker
	took := s.Now.Sub(c.moved)
	if took > recoveryLimit {
		s.Fatalf("%v after the fault phase: %s", took, s.missing())
		return
	}
	s.After(50*time.Millisecond, s.checkRecovery)
	if s.absent() != "" {
		c.probes = nil
		return
	}
	if s.turns.taken {
		s.turns.taken = false
		s.Logf("the cluster has recovered")
	}
	if !s.changesDone() || c.probes == nil && s.missing() != "" || !c.probeAll() {
		return
	}
	s.report.Slowest = max(s.report.Slowest, took)
	c.probes = nil
	s.over = !s.rejuvenateNext()
}

// absent describes a member that takes no part in the last epoch; empty if there is none.
func (s *simulation) absent() string {
	for _, m := range s.newest.machines {
		switch r := m.replica; {
		case m.gone: // it was lost for good
		case m.reclaimed:
			return m.describe() + " has no new key"
		case m.Byzantine():
		case !m.Available() || r.epoch != s.newest || r.Passive:
			return m.describe() + " is not in the last epoch"
		}
	}
	return ""
}

// missing returns why the cluster has not converged; empty if it has.
func (s *simulation) missing() string {
	if who := s.absent(); who != "" {
		return who
	}
	for _, m := range s.newest.machines {
		if !m.Byzantine() && !m.gone && m.App.Ordinal != s.newest.History.Len() {
			return m.describe() + " lacks ordinals that others have executed"
		}
	}
	if slices.ContainsFunc(s.clients.all[:], func(c client) bool { return len(c.open) > 0 }) {
		return "clients wait for updates"
	}
	return ""
}
