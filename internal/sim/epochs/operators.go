package epochs

import (
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// operators have one key.
type operators struct {
	key    ed25519.PrivateKey
	forged uint64 // sequence number of the last false certificate
}

func (c *operators) public() reconfig.Operators {
	if c.key == nil {
		c.key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	}
	return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{c.key.Public().(ed25519.PublicKey)}}
}

// changesDone reports whether all planned reconfigurations have happened.
func (s *simulation) changesDone() bool { return s.report.Epochs >= s.plan.changes }

// propose lets the operators sign another change of the newest epoch, and ask for votes.
func (s *simulation) propose() {
	e := s.newest
	if s.changesDone() {
		return
	}
	next, err := s.draft(e)
	if err != nil {
		s.Fatalf("cannot create a reconfiguration: %v", err)
		return
	}
	s.Logf("operators propose epoch %d with n=%d, rules %d, valid until %v", next.Cluster.Epoch, next.Group.N(),
		next.Cluster.Rules,
		time.Duration(next.document.Change.Until.UnixNano()-kernel.Calendar))
	for _, m := range next.machines {
		if e.id(m) == 0 {
			s.within(300*time.Millisecond, func() { s.join(m, next) })
		}
	}
	s.decide(next)
}

// join starts a new member.
func (s *simulation) join(m *machine, e *epoch) {
	if m.running != nil || m.Byzantine() {
		return
	}
	m.running = e
	s.report.Joined++
	if err := s.open(m, nil, true); err != nil {
		s.Fatalf("%s cannot join epoch %d: %v", m, e.Cluster.Epoch, err)
	}
}

// decide collects votes and submits the certificate, until the epoch ends or the change expires.
func (s *simulation) decide(next *epoch) {
	e := next.before
	if e.next != nil {
		return
	}
	if s.Calendar() > next.document.Change.Until.UnixNano() {
		s.within(200*time.Millisecond, func() {
			if e == s.newest {
				s.propose()
			}
		})
		return
	}
	s.After(kernel.Span(s.Rand, 50*time.Millisecond, 300*time.Millisecond), func() { s.decide(next) })
	ready := 0
	for _, m := range e.machines {
		s.vote(m, next)
	}
	for _, m := range next.machines {
		if next.voters.Has(m.Number) || e.id(m) == 0 && m.replica != nil {
			ready++
		}
	}
	if next.voters.Len() < e.Group.Quorum() || ready < next.Group.Quorum() {
		return
	}
	decision, err := reconfig.NewDecision(e.Cluster, next.document, next.votes)
	if err != nil {
		s.Fatalf("no reconfiguration certificate despite the votes of %s: %v", next.voters, err)
		return
	}
	next.certificate = decision.Payload()
	if m := s.randomActive(e); m != nil {
		m.submitOwn(s, next.certificate)
	}
}

// vote asks a replica for its vote, if it is reachable.
func (s *simulation) vote(m *machine, next *epoch) {
	r := m.replica
	if r == nil || r.epoch != next.before || next.voters.Has(m.Number) || s.FaultPhase() && s.Rand.IntN(3) == 0 {
		return
	}
	var vote reconfig.Vote
	if m.Byzantine() {
		vote = reconfig.NewVote(m.keyIn(r.epoch), r.epoch.Cluster, int(r.ID), next.document)
		if s.Rand.IntN(3) == 0 {
			vote = s.invalidVote(m, next)
		}
	} else {
		var by *machine // the machine whose owner wants it to have a new key
		if w := next.document.Change.Renewal; w != nil {
			by = r.epoch.machines[w.Replica-1]
		}
		var err error
		if vote, err = r.vote(next.document, by); err != nil {
			return // it is asked again later
		}
	}
	next.votes = append(next.votes, vote)
	if vote.Check(r.epoch.Cluster, next.document) == nil {
		next.voters = next.voters.With(m.Number)
	}
}

// invalidVote returns an old vote, one with a wrong key, or one in the name of another replica.
func (s *simulation) invalidVote(m *machine, next *epoch) reconfig.Vote {
	e := next.before
	id := int(e.id(m))
	switch s.Rand.IntN(3) {
	case 0:
		if votes := e.votes; len(votes) > 0 {
			return votes[s.Rand.IntN(len(votes))]
		}
	case 1:
		return reconfig.NewVote(m.deriveKey(1000), e.Cluster, id, next.document)
	}
	return reconfig.NewVote(m.keyIn(e), e.Cluster, id%e.Group.N()+1, next.document)
}

// randomActive returns a machine that is active in an epoch, or nil if it finds none.
func (s *simulation) randomActive(e *epoch) *machine {
	for range 10 {
		if m := e.machines[s.Rand.IntN(len(e.machines))]; m.activeIn(e) {
			return m
		}
	}
	return nil
}

// forgeCertificate submits a certificate that has too few votes, has expired, or belongs to an earlier epoch.
func (s *simulation) forgeCertificate() {
	next := s.epochs[s.Rand.IntN(len(s.epochs))]
	m := s.randomActive(s.newest)
	if m == nil || next.document == nil {
		return
	}
	payload := next.certificate
	if payload == nil {
		votes := slices.DeleteFunc(slices.Clone(next.votes), func(v reconfig.Vote) bool {
			return v.Check(next.before.Cluster, next.document) != nil
		})
		slices.SortFunc(votes, func(a, b reconfig.Vote) int { return a.Replica - b.Replica })
		votes = votes[:min(len(votes), next.before.Group.Quorum()-1)]
		if len(votes) > 0 && s.Rand.IntN(2) == 0 {
			votes = append(votes, votes[len(votes)-1])
		}
		payload = reconfig.Decision{Epoch: next.Cluster.Epoch, Change: next.document.Digest(),
			Until: next.document.Change.Until, Votes: votes}.Payload()
	}
	s.operators.forged = max(s.operators.forged+1, uint64(s.Calendar())/1000)
	u := wire.Update{Client: kernel.ClientID(forgingClient), Seq: s.operators.forged, Payload: payload}
	m.submit(u)
}

// began is called when a correct replica has entered an epoch. Byzantine replicas may follow later.
func (s *simulation) began(e *epoch) {
	if e.hasBegun() {
		return
	}
	if e.before.next != nil {
		s.Fatalf("epoch %d begins twice", e.Cluster.Epoch)
		return
	}
	switch survivors := e.document.Change.Survivors != nil; {
	case survivors && !e.submitted:
		s.Fatalf("epoch %d begins by a forced reconfiguration that the operators have withdrawn", e.Cluster.Epoch)
	case !survivors && e.certificate == nil:
		s.Fatalf("epoch %d begins by a reconfiguration that was never decided", e.Cluster.Epoch)
	case survivors:
		e.before.History.RollBack(e.before.Epoch, e.document.Change.Survivors.Ordinal)
	}
	e.before.next, s.newest = e, e
	s.noteRotation(e)
	s.report.Epochs++
	s.checker.moved = s.Now
	s.Logf("epoch %d begins after ordinal %d", e.Cluster.Epoch, e.before.ended.Cut)
	for _, m := range e.before.machines {
		if e.id(m) == 0 {
			s.report.Removed++
		}
	}
	for _, m := range e.machines {
		switch {
		case !m.Byzantine():
			s.within(300*time.Millisecond, func() { s.join(m, e) })
		case s.Rand.IntN(4) > 0:
			s.within(300*time.Millisecond, func() { s.moveAttacker(m, e) })
		}
	}
	s.within(500*time.Millisecond, s.propose)
}

// moveAttacker starts a Byzantine replica in an epoch, with the state of a correct one.
func (s *simulation) moveAttacker(m *machine, e *epoch) {
	if m.gone {
		return
	}
	for _, other := range e.before.machines {
		if c := other.Checkpoints.Find(e.before.ended.Cut); c != nil && !other.Byzantine() {
			m.Stop()
			m.running = e
			if err := s.open(m, c, true); err != nil {
				s.Fatalf("%s cannot start its attack in epoch %d: %v", m, e.Cluster.Epoch, err)
			}
			return
		}
	}
}

// draft draws a change of a running epoch.
func (s *simulation) draft(e *epoch) (*epoch, error) {
	c := e.Cluster
	c.Epoch, c.Survivors = c.Epoch+1, [32]byte{}
	if s.Rand.IntN(3) == 0 {
		c.Rules = max(c.Rules, 2+int(c.Epoch)%4)
	}
	if s.mixture != nil && s.mixture.IntN(3) == 0 {
		c.Rules = config.NewestRules
	}
	if s.Rand.IntN(2) == 0 {
		drawWindows(s.Rand, &c.Limits)
	}
	if c.Rules > config.ReleaseRules && s.Rand.IntN(3) == 0 {
		c.Limits.Sessions = kernel.Choose(s.Rand, 512, 1024, 2000)
	}
	lost := slices.ContainsFunc(e.machines, func(m *machine) bool { return m.mayNeedKey() })
	if s.Rand.IntN(3) > 0 && !lost {
		s.drawMembers(e, &c)
	}
	change := reconfig.Change{Cluster: c.ID, Epoch: c.Epoch, Before: e.Cluster.Digest(), Next: c,
		Until: time.Unix(0, s.Calendar()+int64(kernel.Choose(s.Rand, 200*time.Millisecond, 2*time.Second,
			10*time.Second))).UTC(),
		Operators: s.operators.public()}
	return s.sign(e, change)
}

// sign returns the epoch of a change, which the operators sign.
func (s *simulation) sign(e *epoch, change reconfig.Change) (*epoch, error) {
	change.Next.FormerF = reconfig.FormerF(e.Cluster, change.Next)
	change.Next.RulesSince = reconfig.RulesSince(e.Cluster, change.Next)
	d, err := reconfig.NewDocument(change)
	var key *reconfig.SubmissionKey
	if change.Survivors != nil {
		d, key, err = reconfig.NewForced(change, [32]byte{1, byte(len(s.epochs)), byte(len(s.epochs) >> 8)})
	}
	if err != nil {
		return nil, err
	}
	d.Sign(s.operators.key)
	next, err := s.newEpoch(d.Change.Next, d, e)
	if err == nil {
		next.key = key
	}
	return next, err
}

// drawMembers draws the next epoch's members. Enough current ones stay, and at most f are Byzantine.
func (s *simulation) drawMembers(e *epoch, c *config.Cluster) {
	same := [2]int{e.Group.F(), e.Group.K()}
	fk := kernel.Choose(s.Rand, same, same, same, [2]int{1, 0}, [2]int{1, 1}, [2]int{0, 1})
	if s.plan.skew != 0 || s.plan.rounds > 0 {
		fk = same // the cluster must keep tolerating the wrong clock and the adversary
	}
	g := group.MustNew(fk[0], fk[1])
	var stay []*machine
	byzantine := 0
	for _, i := range s.Rand.Perm(len(e.machines)) {
		if m := e.machines[i]; !m.Byzantine() || byzantine < g.F() {
			stay = append(stay, m)
			if m.Byzantine() {
				byzantine++
			}
		}
	}
	stay = stay[:min(len(stay), g.N())]
	least, fresh := e.Group.OneCorrect()+e.Group.K()+g.F(), s.Rand.IntN(2)
	if len(stay)-fresh >= least {
		stay = stay[:len(stay)-fresh]
	}
	if len(stay) < least || len(s.machines)+g.N()-len(stay) > maxMachines {
		return
	}
	byzantine = 0
	for _, m := range stay {
		if m.Byzantine() {
			byzantine++
		}
	}
	for len(stay) < g.N() {
		attacks := byzantine < g.F() && s.plan.byzantine > 0 && s.Rand.IntN(3) == 0
		if attacks {
			byzantine++
		}
		stay = append(stay, s.addMachine(attacks))
	}
	s.Rand.Shuffle(len(stay), func(i, j int) { stay[i], stay[j] = stay[j], stay[i] })
	c.F, c.K, c.Replicas = g.F(), g.K(), nil
	for i, m := range stay {
		member := m.asMember(i + 1)
		if id := e.id(m); id != 0 {
			was := &e.Cluster.Replicas[id.Index()]
			member.PublicKey, member.Identity = was.PublicKey, was.Identity
		}
		c.Replicas = append(c.Replicas, member)
	}
}
