package epochs

import (
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/kernel"
)

// In a fifth of all dynasties machines get new keys again and again: in the storm those that lose their
// disks, and compromised ones that their owners clean; after it all in turn, as prime rejuvenate has it. An
// intruder takes over another machine as soon as one was cleaned, so that as many lie all the time as the
// cluster tolerates.

// longRounds is how often each replica of a dynasty that lasts has its turn.
const longRounds = 10

// drawCleaning draws whether the replicas of a dynasty are cleaned in turn, and whose clock is wrong. Other
// draws do not depend on it.
func (p *epochsPlan) drawCleaning(o *Options) {
	if o.Resets {
		return
	}
	rng := cluster.Stream(o.Seed, 24)
	if c := &p.first; o.Long || rng.IntN(5) == 0 {
		fk := kernel.Choose(rng, [2]int{1, 0}, [2]int{1, 1})
		c.F, c.K, c.Rules, p.liars = fk[0], fk[1], config.NewestRules, fk[0]
		p.rounds, p.cleans = 1, kernel.Choose(rng, 200*time.Millisecond, 500*time.Millisecond)
		if o.Long {
			p.rounds = longRounds
		}
	}
	// Who has such a clock is as good as compromised: liars could push ordered time to it, where nobody is to
	// spare.
	if off := kernel.Choose(rng, -year, year); rng.IntN(3) == 0 && (p.liars < p.first.F || off < 0 && p.first.K > 0) {
		p.off = off
	}
}

const year = 365 * 24 * time.Hour

// turns is where a dynasty is with cleaning its replicas after the storm.
type turns struct {
	left  int  // rounds times replicas, less those that had their turn
	taken bool // the replica whose turn it is has been taken away; clients go on until it is back
}

// ailment is how a cluster was when a replica needed a new key.
type ailment struct {
	leads    bool // it led the cluster
	together bool // another one needed one, too
	strained bool // f replicas lied, and k others were away, itself included
}

// ails notes how the cluster is when a machine needs a new key.
func (y *dynasty) ails(s *site) {
	r := y.newest
	liars, away := 0, 0
	s.ailment = ailment{leads: r.sites[r.leader().Index()] == s}
	for _, other := range r.sites {
		switch t := other.term; {
		case other.Byzantine():
			liars++
		case t == nil || t.reign != r || t.Passive:
			away++
		}
		s.ailment.together = s.ailment.together || other != s && (other.isIll() || other.cleaned)
	}
	s.ailment.strained = liars > 0 && liars == r.Group.F() && away >= r.Group.K()
}

// leader is who leads an epoch, as its most advanced correct replica sees it.
func (r *reign) leader() group.ID {
	return r.Group.Leader(r.View)
}

// stormy has machines need new keys again and again, until the storm is over.
func (y *dynasty) stormy() {
	if !y.FaultPhase() {
		return
	}
	y.After(kernel.Span(y.Rand, 0, 2*y.plan.cleans), y.stormy)
	y.takeAway(y.newest.sites[y.Rand.IntN(len(y.newest.sites))])
}

// takeAway has a machine cleaned, whoever it obeys.
func (y *dynasty) takeAway(s *site) {
	if s.Byzantine() {
		y.clean(s)
	} else {
		y.loses(s, 100*time.Millisecond)
	}
}

// clean gives a compromised machine back to its owner, whose permanent key certifies a new session key. Until
// the next epoch begins somebody goes on to lie with the old one.
func (y *dynasty) clean(s *site) {
	if s.cleaned || s.gone || y.newest.id(s) == 0 || !feature.KeyRotation.In(y.newest.Cluster.Rules) {
		return
	}
	y.Logf("%s, which is compromised, is rejuvenated", s)
	s.cleaned, s.keys = true, append(s.keys, s.seeded(len(s.keys)))
	y.ails(s)
	y.insist(s)
}

// insist asks for a cleaned machine's new key in one epoch after the other, until it has that.
func (y *dynasty) insist(s *site) {
	if s.gone || y.newest.id(s) == 0 {
		s.cleaned = false // it is lost, or operators have put another machine in its place
	}
	if s.cleaned {
		y.wantKey(s, y.newest)
		y.After(y.plan.look, func() { y.insist(s) })
	}
}

// freed lets the owner of a machine have it again, in the first epoch in which it has its new key.
func (y *dynasty) freed(s *site, r *reign) {
	y.report.Cleaned++
	s.Stop()
	y.wipe(s)
	for _, key := range s.keys[:len(s.keys)-1] {
		s.stolen = append(s.stolen, string(key.Public().(ed25519.PublicKey)))
	}
	s.cleaned, s.Attacks, s.CorrectFrom, s.running = false, nil, r.Cluster.Epoch, r
	y.After(kernel.Span(y.Rand, 0, 300*time.Millisecond), func() { y.start(s) })
}

// intrude lets an intruder have a machine, with its key and the state that it knows. Whoever is on his way with an old
// configuration believes f+1 members of that, so he has to arrive first: see docs/security/threat-model.md.
func (y *dynasty) intrude(s *site) {
	away := func(other *site) bool {
		return other.isIll() || !other.Byzantine() && !other.gone && other.running != y.newest
	}
	if slices.ContainsFunc(y.sites, away) || s.Byzantine() || s.term == nil || s.newest == nil ||
		!s.Checkpoints.Has(s.newest.Ordinal) {
		return
	}
	from := s.Checkpoints.Find(s.newest.Ordinal)
	s.Stop()
	s.Attacks = y.lies()
	y.Logf("%s is compromised: %s", s, s.Attacks)
	if err := y.open(s, from, true); err != nil {
		y.Fatalf("%s cannot start its attack: %v", s, err)
	}
}

// turn has the next replica cleaned; false: all have had their turns. In a cluster that can do without f
// alone, the only one that lies is the one whose turn it is. The next turn may come before this one's replica
// is taken away: then two need new keys at once.
func (y *dynasty) turn() bool {
	r, t := y.newest, &y.turns
	if t.left == 0 {
		return false
	}
	y.court.moved = y.Now
	s, liar := r.sites[t.left%len(r.sites)], r.liar()
	switch spare := r.Group.K() > 0; {
	case r.Group.F() == 0:
	case liar != nil && !spare:
		s = liar
	case liar == nil && spare:
		y.intrude(r.sites[y.Rand.IntN(len(r.sites))])
	case liar == nil && y.Rand.IntN(2) == 0:
		y.intrude(s)
	}
	t.left--
	t.taken = false
	y.After(kernel.Span(y.Rand, 50*time.Millisecond, 200*time.Millisecond), func() {
		y.takeAway(s)
		t.taken = true
	})
	return true
}

// liar is one of an epoch; nil if nobody lies.
func (r *reign) liar() *site {
	for _, s := range r.sites {
		if s.Byzantine() {
			return s
		}
	}
	return nil
}
