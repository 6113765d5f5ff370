package epochs

import (
	"cmp"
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

// How a replica of a dynasty lives from epoch to epoch: package membership decides, as it does for a real one. Here are
// its links, its folder and its keys.

// newMember makes the Member of a correct replica.
func (t *term) newMember() (err error) {
	s, r := t.site, t.reign
	cfg := membership.Config{Cluster: r.Cluster, Self: int(t.ID), Key: s.keyIn(r).Public().(ed25519.PublicKey),
		IsMember:  func(c *config.Cluster) bool { return slices.ContainsFunc(c.Replicas, s.owns) },
		Operators: s.operators, Changes: s, LookAround: t.world.plan.look}
	if slices.Contains(s.begun, r) && r.before.id(s) != 0 {
		cfg.Former = &r.before.Cluster
	}
	if o := t.world.anew; o != nil {
		if err := o.configure(t, &cfg); err != nil {
			return err
		}
	}
	t.member, err = membership.New(t.world.Now, cfg)
	return err
}

// self is what a replica knows of itself.
func (t *term) self() membership.Self {
	self := membership.Self{Connected: t.connected(), Ending: t.Host.Ending(), Over: t.over,
		Linked: t.Peers(), Progress: t.progress()}
	if t.over {
		self.Grace = t.leaveGrace()
	}
	if c := t.newest(); c != nil {
		self.Newest = c.Ordinal
	}
	self.HasLast = self.Ending.Cut != 0 && t.site.Checkpoints.Has(self.Ending.Cut)
	switch {
	case t.silent || t.forgot:
		self.Forgetful = true
	case t.check != membership.NoCheck:
		m := t.memory()
		self.Memory = &m
	case t.Passive:
		self.Stateless = true
	}
	return self
}

// newest is the newest checkpoint of the epoch that a quorum has and this machine, too; nil: there is none.
func (t *term) newest() *driver.Checkpoint {
	if t.check != membership.NoCheck && t.emptyLog() {
		return nil // a node learns of checkpoints only from its own log, and once it has begun its epoch
	}
	c, before := t.site.newest, t.reign.before
	if c == nil || t.reign.first() != t.reign && c.Ordinal < before.ended.Cut {
		return nil
	}
	if here := t.site.Checkpoints.Find(c.Ordinal); here == nil || here.Digest != c.Digest {
		return nil
	}
	return c
}

// live has the replica's Member decide, and does what it says.
func (t *term) live() {
	y := t.world
	if t.Ended || t.member == nil {
		return
	}
	out := *t.member.Step(y.Now, t.self())
	if t.Ended {
		return // the machine has fallen while it wrote something
	}
	t.state, t.why = out.State, out.Why
	for i := range out.Ask {
		y.ask(t, out.Ask[i])
	}
	switch {
	case out.Follow != nil:
		t.follow(out.Follow)
	case out.Reset:
		y.anew.ends(t)
	case t.check != membership.NoCheck && !t.forgot && out.Memory != host.Undecided:
		if out.Memory == host.Forgotten {
			y.Logf("%s: %s has evidence that %s has lost state", t.site, out.By, t)
		}
		t.concludes(out.Memory)
	case out.Fetch.Ordinal > 0:
		if c, _ := t.FindCheckpoint(out.Fetch.Ordinal, out.Fetch.Digest); c != nil {
			y.Logf("%s: %s resumes with the state of ordinal %d", t.site, t, c.Ordinal)
			t.take(c)
		}
	case out.Announce != nil:
		t.announce(*out.Announce)
	}
	t.sleep(out.Wake)
}

// sleep has the Member woken when it wants to be.
func (t *term) sleep(until clock.Instant) {
	if t.Ended || until == clock.Never {
		return
	}
	at := max(until, t.world.Now+1)
	t.wakes = at
	t.world.At(at, func() {
		if t.wakes == at {
			t.wakes = clock.Never
			t.live()
		}
	})
}

// lives is live as soon as what happens now is over.
func (t *term) lives() { t.world.After(0, t.live) }

// follow leaves the epoch by a change.
func (t *term) follow(d *reconfig.Document) {
	y := t.world
	next, err := y.reignOf(d)
	if err != nil {
		y.Fatalf("%s follows a reconfiguration that no replica can apply: %v", t, err)
		return
	}
	if t.state != membership.Leaving {
		y.Logf("%s: %s learns that epoch %d has begun", t.site, t, next.Cluster.Epoch)
		y.report.Followed++
	}
	t.site.noteCompletion(next, d)
	t.leaveOrRestart(next)
}

// reignOf is the epoch that a change begins.
func (y *dynasty) reignOf(d *reconfig.Document) (*reign, error) {
	if r := y.reignWith(d.Digest()); r != nil {
		return r, nil
	}
	var before *reign
	for _, r := range y.reigns { // others that never began may have had the same configuration
		begun := r.before == nil || r.before.next == r
		if r.Cluster.Digest() == d.Change.Before && (begun || before == nil) {
			before = r
		}
	}
	if before == nil {
		return nil, errors.New("it follows no epoch")
	}
	return y.newReign(d.Change.Next, d, before)
}

// reignWith is the epoch that the change with a digest begins; nil if nobody has wanted it.
func (y *dynasty) reignWith(change [32]byte) *reign {
	for _, r := range y.reigns {
		if r.document != nil && r.change == change {
			return r
		}
	}
	return nil
}

// announce makes the change that gives the replica the key that its folder promises.
func (t *term) announce(operators reconfig.Operators) {
	s := t.site
	if d := s.newRotation(t.reign, operators, s.keys[s.promise.key]); d != nil {
		t.member.Announced(d, nil)
		t.lives()
	}
}

// errFallen is that a machine has lost power while it wrote.
var errFallen = errors.New("the machine has lost power")

// owns reports whether a member has a key of the machine.
func (s *site) owns(member config.Replica) bool { return s.world.owner(member.PublicKey) == s }

// operators are who may sign changes, as the folder says. One that was made from copies of keys does not.
func (s *site) operators() (reconfig.Operators, error) {
	if s.stranger {
		return reconfig.Operators{}, fs.ErrNotExist
	}
	return s.world.council.operators(), nil
}

// After implements membership.Changes.
func (s *site) After(epoch uint32) (all []*reconfig.Document) {
	for _, r := range s.begun {
		if r.Cluster.Epoch > epoch {
			all = append(all, cmp.Or(s.completions[r], r.document))
		}
	}
	return all
}

// Keep implements membership.Changes.
func (s *site) Keep(d *reconfig.Document) error {
	next, err := s.world.reignOf(d)
	if err != nil {
		return err
	}
	if !s.world.writes(s, func() { s.wants = append(s.wants, next) }) {
		return errFallen
	}
	if t := s.term; t != nil {
		s.world.After(0, func() { t.Step(t.Host.Learned) })
	}
	return nil
}

// Begin implements membership.Changes.
func (s *site) Begin(d *reconfig.Document) error {
	next, err := s.world.reignOf(d)
	if err != nil {
		return err
	}
	if slices.Contains(s.begun, next) {
		if d.Completed() && s.completions[next] == nil && !s.world.writes(s, func() { s.noteCompletion(next, d) }) {
			return errFallen
		}
		return nil
	}
	if last := len(s.begun) - 1; last >= 0 && s.begun[last].Cluster.Epoch >= next.Cluster.Epoch {
		return errors.New("another change has begun the epoch")
	}
	s.noteCompletion(next, d)
	if !s.world.writes(s, func() { s.extend(next) }) {
		return errFallen
	}
	return nil
}

// Bridge implements membership.Changes.
func (s *site) Bridge(unconfirmed []*reconfig.Document) {
	s.bridge = nil
	for _, d := range unconfirmed {
		r, err := s.world.reignOf(d)
		if err != nil {
			s.world.Fatalf("%s keeps an invalid reconfiguration: %v", s, err)
			return
		}
		s.noteCompletion(r, d)
		s.bridge = append(s.bridge, r)
	}
}

// Skip implements membership.Changes. Simulated replicas show no ledgers, so nothing can confirm a skip.
func (s *site) Skip(_ *config.Cluster, to *reconfig.Document, _ uint64) {
	s.world.Fatalf("%s skips to epoch %d without confirmation", s, to.Change.Epoch)
}

// extend stores a confirmed change, after the unconfirmed ones that lead to it.
func (s *site) extend(next *reign) {
	if n := len(s.bridge); n > 0 && s.bridge[n-1].Cluster.Epoch+1 == next.Cluster.Epoch {
		s.begun, s.unserved = append(s.begun, s.bridge...), append(s.unserved, s.bridge...)
	}
	s.begun, s.bridge = append(s.begun, next), nil
	s.signRoster(next)
	if o := s.world.anew; o != nil {
		o.began(next)
	}
	s.unserved = slices.DeleteFunc(s.unserved, func(r *reign) bool { return r == next })
}

// served is After without the unconfirmed changes.
func (s *site) served(epoch uint32) []*reconfig.Document {
	return slices.DeleteFunc(s.After(epoch), func(d *reconfig.Document) bool {
		return slices.ContainsFunc(s.unserved, func(r *reign) bool { return r.document == d || s.completions[r] == d })
	})
}

// hostOf is the machine at the address of a replica.
func (y *dynasty) hostOf(p *membership.Peer) *site {
	for _, s := range y.sites {
		if strings.HasPrefix(p.Links, s.address()+":") {
			return s
		}
	}
	return nil
}

// ask brings a question to another machine, and its answer back.
func (y *dynasty) ask(t *term, r membership.Request) {
	from := t.site
	back := func(a membership.Answer) {
		if !t.Ended {
			t.member.Answered(y.Now, r.Question, a)
			t.live()
		}
	}
	silence := func() { y.After(r.Patience, func() { back(membership.Answer{Err: errors.New("no answer")}) }) }
	s := y.hostOf(&r.To)
	if s == nil || !y.answersTo(from, s) {
		silence()
		return
	}
	way := func() time.Duration { return kernel.Span(y.Rand, y.plan.net.LatencyMin, 3*y.plan.net.LatencyMax) }
	y.After(way(), func() {
		a, ok := s.answers(t, &r)
		if !ok || !y.answersTo(from, s) {
			silence()
			return
		}
		y.After(way(), func() { back(a) })
	})
}

// answersTo reports whether questions can go from one machine to another, and answers back. Routers may let them in at
// fewer ports than messages.
func (y *dynasty) answersTo(from, to *site) bool {
	if !y.Network.Reaches(from.Machine, to.Machine) {
		return false
	}
	return !y.FaultPhase() || !slices.ContainsFunc(y.deaf, func(c kernel.Cut) bool {
		return c.From <= y.Now && y.Now < c.Until && c.Side.Has(from.Number) != c.Side.Has(to.Number)
	})
}
