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

// In a fifth of the runs, machines are rejuvenated: at random in the fault phase, and afterwards in turn, as by prime
// rejuvenate. The adversary compromises another machine whenever it loses one.

// longRounds is how often each replica is rejuvenated with Options.Long.
const longRounds = 10

// drawRejuvenation draws the rounds of rejuvenation and the clock skew, from a separate random stream.
func (p *plan) drawRejuvenation(o *Options) {
	if o.Resets {
		return
	}
	rng := cluster.Stream(o.Seed, 24)
	if c := &p.first; o.Long || rng.IntN(5) == 0 {
		fk := kernel.Choose(rng, [2]int{1, 0}, [2]int{1, 1})
		c.F, c.K, c.Rules, p.byzantine = fk[0], fk[1], config.NewestRules, fk[0]
		p.rounds, p.keyInterval = 1, kernel.Choose(rng, 200*time.Millisecond, 500*time.Millisecond)
		if o.Long {
			p.rounds = longRounds
		}
	}
	// A replica with such a clock counts as faulty: Byzantine replicas could push the agreed timestamp to it.
	if off := kernel.Choose(rng, -year, year); rng.IntN(3) == 0 && (p.byzantine < p.first.F || off < 0 && p.first.K > 0) {
		p.skew = off
	}
}

const year = 365 * 24 * time.Hour

// turns is the progress of rejuvenation after the fault phase.
type turns struct {
	left  int  // rejuvenations
	taken bool // the current one has begun; clients continue until its replica is back
}

// circumstances describe the cluster at the time when a replica needed a new key.
type circumstances struct {
	leads    bool // it led the cluster
	together bool // another one needed one, too
	strained bool // f replicas were Byzantine, and k were down, including this one
}

// noteCircumstances is called when a machine needs a new key.
func (s *simulation) noteCircumstances(m *machine) {
	e := s.newest
	byzantine := e.count((*machine).Byzantine)
	away := e.count(func(other *machine) bool { return !other.Byzantine() && !other.activeIn(e) })
	alsoNeedsKey := func(other *machine) bool { return other != m && (other.mayNeedKey() || other.reclaimed) }
	m.circumstances = circumstances{
		leads:    e.machines[e.leader().Index()] == m,
		together: slices.ContainsFunc(e.machines, alsoNeedsKey),
		strained: byzantine > 0 && byzantine == e.Group.F() && away >= e.Group.K(),
	}
}

// leader returns the leader of the highest installed view.
func (e *epoch) leader() group.ID {
	return e.Group.Leader(e.View)
}

// rejuvenate gives a correct or Byzantine machine an empty disk and a new key.
func (s *simulation) rejuvenate(m *machine) {
	if m.Byzantine() {
		s.reclaim(m)
	} else {
		s.loseDisk(m, 100*time.Millisecond)
	}
}

// reclaim certifies a new session key for a Byzantine machine. The adversary uses the old key until the next epoch
// begins.
func (s *simulation) reclaim(m *machine) {
	if m.reclaimed || m.gone || s.newest.id(m) == 0 || !feature.KeyRotation.In(s.newest.Cluster.Rules) {
		return
	}
	s.Logf("%s, which is compromised, is rejuvenated", m)
	m.reclaimed, m.keys = true, append(m.keys, m.deriveKey(len(m.keys)))
	s.noteCircumstances(m)
	s.retryRotation(m)
}

// retryRotation proposes a reclaimed machine's new key in each epoch until it is accepted.
func (s *simulation) retryRotation(m *machine) {
	if m.gone || s.newest.id(m) == 0 {
		m.reclaimed = false // it is lost, or operators have put another machine in its place
	}
	if m.reclaimed {
		s.proposeKey(m, s.newest)
		s.After(s.plan.look, func() { s.retryRotation(m) })
	}
}

// finishReclaim makes a machine correct, in the first epoch with its new key.
func (s *simulation) finishReclaim(m *machine, e *epoch) {
	s.report.Cleaned++
	m.Stop()
	s.wipe(m)
	for _, key := range m.keys[:len(m.keys)-1] {
		m.stolen = append(m.stolen, string(key.Public().(ed25519.PublicKey)))
	}
	m.reclaimed, m.Attacks, m.CorrectFrom, m.running = false, nil, e.Cluster.Epoch, e
	s.within(300*time.Millisecond, func() { s.restart(m) })
}

// compromise gives the adversary a machine, with its key and state. A replica with an old configuration trusts f+1 of
// its members, so such replicas must have caught up first: see docs/security/threat-model.md.
func (s *simulation) compromise(m *machine) {
	away := func(other *machine) bool {
		return other.mayNeedKey() || !other.Byzantine() && !other.gone && other.running != s.newest
	}
	if slices.ContainsFunc(s.machines, away) || m.Byzantine() || m.replica == nil || m.dir.newest == nil ||
		!m.Checkpoints.Has(m.dir.newest.Ordinal) {
		return
	}
	from := m.Checkpoints.Find(m.dir.newest.Ordinal)
	m.Stop()
	m.Attacks = s.drawAttacks()
	s.Logf("%s is compromised: %s", m, m.Attacks)
	s.open(m, from, true)
}

// rejuvenateNext returns false if all rounds are complete. With k = 0, only the replica whose turn it is may be
// Byzantine. Turns can overlap, and two replicas then need new keys at once.
func (s *simulation) rejuvenateNext() bool {
	e, turns := s.newest, &s.turns
	if turns.left == 0 {
		return false
	}
	s.checker.moved = s.Now
	m, attacker := e.machines[turns.left%len(e.machines)], e.attacker()
	switch spare := e.Group.K() > 0; {
	case e.Group.F() == 0:
	case attacker != nil && !spare:
		m = attacker
	case attacker == nil && spare:
		s.compromise(e.machines[s.Rand.IntN(len(e.machines))])
	case attacker == nil && s.Rand.IntN(2) == 0:
		s.compromise(m)
	}
	turns.left--
	turns.taken = false
	s.After(kernel.Span(s.Rand, 50*time.Millisecond, 200*time.Millisecond), func() {
		s.rejuvenate(m)
		turns.taken = true
	})
	return true
}

// attacker returns a Byzantine member, or nil.
func (e *epoch) attacker() *machine {
	return find(e.machines, (*machine).Byzantine)
}
