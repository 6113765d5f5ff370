package epochs

import (
	"crypto/ed25519"
	"errors"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Package membership decides when a replica changes epochs. This file supplies its links and keys.

// newMember makes the Member of a correct replica.
func (r *replica) newMember() (err error) {
	m, e := r.machine, r.epoch
	cfg := membership.Config{Cluster: e.Cluster, Self: int(r.ID), Key: m.keyIn(e).Public().(ed25519.PublicKey),
		IsMember:  func(c *config.Cluster) bool { return slices.ContainsFunc(c.Replicas, m.owns) },
		Operators: m.operators, Changes: m, LookAround: r.sim.plan.look}
	if slices.Contains(m.dir.begun, e) && e.before.id(m) != 0 && m.dir.skippedTo != e {
		cfg.Former = &e.before.Cluster
	}
	if rs := r.sim.resets; rs != nil {
		if err := rs.configure(r, &cfg); err != nil {
			return err
		}
	}
	r.member, err = membership.New(r.sim.Now, cfg)
	return err
}

// self returns the input of the replica's Member.
func (r *replica) self() membership.Self {
	self := membership.Self{Connected: r.connected(), Ending: r.Host.Ending(), Over: r.status.over,
		Linked: r.Peers(), Progress: r.progress(), Stable: r.Host.Core().Status().Stable}
	if r.status.over {
		self.Grace = r.leaveGrace()
	}
	if c := r.newest(); c != nil {
		self.Newest = c.Ordinal
	}
	self.HasLast = self.Ending.Cut != 0 && r.machine.Checkpoints.Has(self.Ending.Cut)
	switch {
	case r.startup.silent || r.startup.forgot:
		self.Forgetful = true
	case r.startup.check != membership.NoCheck:
		memory := r.memory()
		self.Memory = &memory
	case r.Passive:
		self.Stateless = true
	}
	return self
}

// newest is the newest checkpoint of the epoch that a quorum has and this machine, too; nil: there is none.
func (r *replica) newest() *driver.Checkpoint {
	if r.startup.check != membership.NoCheck && r.emptyLog() {
		return nil // a node learns of checkpoints only from its own log, and once it has begun its epoch
	}
	c, before := r.machine.dir.newest, r.epoch.before
	if c == nil || r.epoch.first() != r.epoch && c.Ordinal < before.ended.Cut {
		return nil
	}
	if r.machine.Checkpoints.Match(c.Ordinal, c.Digest) == nil {
		return nil
	}
	return c
}

// stepMember steps the replica's Member, and carries out its output.
func (r *replica) stepMember() {
	s := r.sim
	if r.Ended || r.member == nil {
		return
	}
	out := *r.member.Step(s.Now, r.self())
	if r.Ended {
		return // the machine has crashed during a write
	}
	if s.plan.observer != nil {
		s.plan.observer.stepped(r, out)
	}
	r.status.state, r.status.why, r.status.outdated = out.State, out.Why, out.Outdated
	for i := range out.Ask {
		s.ask(r, out.Ask[i])
	}
	switch {
	case out.Follow != nil:
		r.follow(out.Follow)
	case out.Reset:
		s.resets.restartForReset(r)
	case r.startup.check != membership.NoCheck && !r.startup.forgot && out.Memory != host.Undecided:
		if out.Memory == host.Forgotten {
			s.Logf("%s: %s has evidence that %s has lost state", r.machine, out.By, r)
		}
		r.finishCheck(out.Memory)
	case out.Fetch.Ordinal > 0:
		if c, _ := r.FindCheckpoint(out.Fetch.Ordinal, out.Fetch.Digest); c != nil {
			s.Logf("%s: %s resumes with the state of ordinal %d", r.machine, r, c.Ordinal)
			r.installFetched(c)
		}
	case out.Announce != nil:
		r.announce(*out.Announce)
	}
	r.armMember(out.Wake)
}

// armMember schedules the Member's timer.
func (r *replica) armMember(until clock.Instant) {
	if r.Ended || until == clock.Never {
		return
	}
	at := max(until, r.sim.Now+1)
	r.status.wakeAt = at
	r.sim.At(at, func() {
		if r.status.wakeAt == at {
			r.status.wakeAt = clock.Never
			r.stepMember()
		}
	})
}

// wakeMember calls stepMember after the current event.
func (r *replica) wakeMember() { r.sim.After(0, r.stepMember) }

// follow leaves the epoch by a change.
func (r *replica) follow(d *reconfig.Document) {
	s := r.sim
	next, err := s.epochOf(d)
	if err != nil {
		s.Fatalf("%s follows a reconfiguration that no replica can apply: %v", r, err)
		return
	}
	if r.status.state != membership.Leaving {
		s.Logf("%s: %s learns that epoch %d has begun", r.machine, r, next.Cluster.Epoch)
		s.report.Followed++
	}
	r.leaveOrRestart(next, d)
}

// epochOf is the epoch that a change begins.
func (s *simulation) epochOf(d *reconfig.Document) (*epoch, error) {
	if e := s.epochWith(d.Digest()); e != nil {
		return e, nil
	}
	var before *epoch
	for _, e := range s.epochs { // others that never began may have had the same configuration
		if e.Cluster.Digest() == d.Change.Before && (e.hasBegun() || before == nil) {
			before = e
		}
	}
	if before == nil {
		return nil, errors.New("it follows no epoch")
	}
	return s.newEpoch(d.Change.Next, d, before)
}

// epochWith returns the epoch of the change with a digest; nil if that was never proposed.
func (s *simulation) epochWith(change [32]byte) *epoch {
	return find(s.epochs, func(e *epoch) bool { return e.document != nil && e.change == change })
}

// announce creates the key rotation for the directory's loss record.
func (r *replica) announce(operators reconfig.Operators) {
	m := r.machine
	if d := m.newRotation(r.epoch, operators, m.keys[m.dir.loss.key]); d != nil {
		r.member.Announced(d, nil)
		r.wakeMember()
	}
}

// errPowerLoss means that a machine crashed during a write.
var errPowerLoss = errors.New("the machine has lost power")

// owns reports whether a member has a key of the machine.
func (m *machine) owns(member config.Replica) bool { return m.sim.owner(member.PublicKey) == m }

// operators returns the operators' keys in the data directory.
func (m *machine) operators() (reconfig.Operators, error) {
	if m.dir.noOperators {
		return reconfig.Operators{}, fs.ErrNotExist
	}
	return m.sim.operators.public(), nil
}

// hostOf is the machine at the address of a replica.
func (s *simulation) hostOf(p *membership.Peer) *machine {
	return find(s.machines, func(m *machine) bool { return strings.HasPrefix(p.Links, m.address()+":") })
}

// ask sends a membership request to another machine, and returns the answer to the replica.
func (s *simulation) ask(r *replica, q membership.Request) {
	from := r.machine
	back := func(a membership.Answer) {
		if !r.Ended {
			r.member.Answered(s.Now, q.Question, a)
			r.stepMember()
		}
	}
	silence := func() { s.After(q.Patience, func() { back(membership.Answer{Err: errNoAnswer}) }) }
	m := s.hostOf(&q.To)
	if m == nil || !s.canAsk(from, m) {
		silence()
		return
	}
	way := func() time.Duration { return kernel.Span(s.Rand, s.plan.net.LatencyMin, 3*s.plan.net.LatencyMax) }
	s.After(way(), func() {
		a, ok := m.answer(r, &q)
		if !ok || !s.canAsk(from, m) {
			silence()
			return
		}
		s.After(way()+s.absence.downloadTime(q.Topic), func() { back(a) })
	})
}

// canAsk reports whether membership requests pass between two machines. A firewall may block only these.
func (s *simulation) canAsk(from, to *machine) bool {
	if !s.Network.Reaches(from.Machine, to.Machine) {
		return false
	}
	return !s.FaultPhase() || !slices.ContainsFunc(s.requestCuts, func(c kernel.Cut) bool {
		return c.From <= s.Now && s.Now < c.Until && c.Side.Has(from.Number) != c.Side.Has(to.Number)
	})
}
