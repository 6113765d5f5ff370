package epochs

import (
	"crypto/ed25519"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// operators have one key.
type operators struct {
	key    ed25519.PrivateKey
	rng    *rand.Rand // of their commands, and of trials
	forged uint64     // sequence number of the last false certificate
}

func (c *operators) public() reconfig.Operators {
	if c.key == nil {
		c.key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	}
	return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{c.key.Public().(ed25519.PublicKey)}}
}

// changesDone reports whether all planned reconfigurations have happened.
func (s *simulation) changesDone() bool { return s.report.Epochs >= s.plan.changes }

// operate starts a change of the newest epoch, and sometimes another that competes with it.
func (s *simulation) operate() {
	for range kernel.Choose(s.operators.rng, 1, 1, 1, 2) {
		s.propose()
	}
}

// propose lets the operators make another change of the newest epoch. New members are set up from a change file.
func (s *simulation) propose() {
	if s.changesDone() {
		return
	}
	kind, next := kernel.Choose(s.operators.rng, change.Ordinary, change.Signed), s.draft(s.newest)
	s.Logf("operators propose epoch %d with n=%d, rules %d, valid until %v", next.Cluster.Epoch, next.Group.N(),
		next.Cluster.Rules, time.Duration(next.document.Change.Until.UnixNano()-kernel.Calendar))
	for _, m := range next.machines {
		if next.before.id(m) == 0 {
			kind = change.Signed
			s.within(300*time.Millisecond, func() { s.join(m, next) })
		}
	}
	s.submitChange(kind, next)
}

// join starts a new member.
func (s *simulation) join(m *machine, e *epoch) {
	if m.running != nil || m.Byzantine() {
		return
	}
	m.running = e
	s.report.Joined++
	s.open(m, nil, true)
}

// vote asks a machine for its vote, which the adversary sees.
func (s *simulation) vote(m *machine, next *epoch) (vote reconfig.Vote, err error) {
	var by *machine // the machine whose owner wants it to have a new key
	if w := next.document.Change.Renewal; w != nil {
		by = next.before.machines[w.Replica-1]
	}
	switch r := m.replica; {
	case r == nil || r.epoch != next.before:
		err = errNoAnswer
	case !m.Byzantine():
		vote, err = r.vote(next.document, by)
	case s.Rand.IntN(3) == 0:
		vote = s.invalidVote(m, next)
	default:
		vote = reconfig.NewVote(m.keyIn(r.epoch), r.epoch.Cluster, int(r.ID), next.document)
	}
	if err == nil && !next.voters.Has(m.Number) {
		next.votes = append(next.votes, vote)
		if vote.Check(next.before.Cluster, next.document) == nil {
			next.voters = next.voters.With(m.Number)
		}
	}
	return vote, err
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
func (s *simulation) forgeCertificate(next *epoch) {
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
	switch survivors := e.Forced != nil; {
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
	s.within(500*time.Millisecond, s.operate)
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
			s.open(m, c, true)
			return
		}
	}
}

// draft draws a change of a running epoch.
func (s *simulation) draft(e *epoch) *epoch {
	c := e.Cluster
	if s.Rand.IntN(3) == 0 {
		c.Rules = max(c.Rules, 2+int(c.Epoch+1)%4)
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
	valid := kernel.Choose(s.Rand, 200*time.Millisecond, 2*time.Second, 10*time.Second)
	signed := reconfig.Change{Next: c, Until: s.deadline(valid)}
	staying := count(c.Replicas, func(r config.Replica) bool { return change.Stays(r, e.Cluster) })
	if staying == len(c.Replicas) && staying == len(e.machines) { // absence.go rebases changes of the members
		signed.AllowRebase(&e.Cluster)
	}
	return s.sign(e, signed)
}

func (s *simulation) deadline(valid time.Duration) time.Time {
	return time.Unix(0, s.Calendar()).Add(valid).UTC()
}

// sign completes a change of e, and returns the epoch that it begins.
func (s *simulation) sign(e *epoch, c reconfig.Change) *epoch {
	c.Next.Epoch, c.Next.Survivors = e.Cluster.Epoch, [32]byte{}
	change.Advance(e.Cluster, &c.Next)
	c.Cluster, c.Epoch, c.Before, c.Operators = c.Next.ID, c.Next.Epoch, e.Cluster.Digest(), s.operators.public()
	d, err := reconfig.NewDocument(c)
	var key *reconfig.SubmissionKey
	if c.Survivors != nil {
		d, key, err = reconfig.NewForced(c, [32]byte{1, byte(len(s.epochs)), byte(len(s.epochs) >> 8)})
	}
	must(d, err).Sign(s.operators.key)
	next := must(s.epochOf(d))
	next.key = key
	return next
}

// rebased returns the epoch of a change file after the key rotations that have led to e.
func (s *simulation) rebased(d *reconfig.Document, e *epoch) *epoch {
	return must(s.epochOf(must(d.Rebase(&e.Cluster))))
}

// must panics if the operators or the adversary cannot create a change or a signer. The run reports that as a
// violation.
func must[T any](v T, err error) T {
	if err != nil {
		panic("cannot create a reconfiguration or a signer: " + err.Error())
	}
	return v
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
	if len(stay) < least || len(s.machines)+g.N()-len(stay) > maxMachines*3/4 { // forced changes need the rest
		return
	}
	byzantine = count(stay, (*machine).Byzantine)
	for len(stay) < g.N() {
		attacks := byzantine < g.F() && s.plan.byzantine > 0 && s.Rand.IntN(3) == 0
		if attacks {
			byzantine++
		}
		stay = append(stay, s.addMachine(attacks))
	}
	s.Rand.Shuffle(len(stay), func(i, j int) { stay[i], stay[j] = stay[j], stay[i] })
	c.F, c.K, c.Replicas = g.F(), g.K(), e.entries(stay)
}

// entries returns the machines as the members of a configuration that follows e.
func (e *epoch) entries(machines []*machine) (members []config.Replica) {
	for i, m := range machines {
		member := m.asMember(i + 1)
		if id := e.id(m); id != 0 {
			member = e.Cluster.Replicas[id.Index()]
			member.ID = i + 1
		}
		members = append(members, member)
	}
	return members
}
