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

// council is the operators of a dynasty, who have one key.
type council struct {
	key    ed25519.PrivateKey
	forged uint64 // last number of their updates that are no decisions
}

func (c *council) operators() reconfig.Operators {
	if c.key == nil {
		c.key = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	}
	return reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{c.key.Public().(ed25519.PublicKey)}}
}

// content reports whether the operators have changed all that they wanted.
func (y *dynasty) content() bool { return y.report.Epochs >= y.plan.changes }

// propose lets the operators sign another change of the newest epoch, and ask for votes.
func (y *dynasty) propose() {
	r := y.newest
	if y.content() {
		return
	}
	next, err := y.draft(r)
	if err != nil {
		y.Fatalf("cannot create a reconfiguration: %v", err)
		return
	}
	y.Logf("operators propose epoch %d with n=%d, rules %d, valid until %v", next.Cluster.Epoch, next.Group.N(),
		next.Cluster.Rules,
		time.Duration(next.document.Change.Until.UnixNano()-kernel.Calendar))
	for _, s := range next.sites {
		if r.id(s) == 0 {
			y.After(kernel.Span(y.Rand, 0, 300*time.Millisecond), func() { y.join(s, next) })
		}
	}
	y.decide(next)
}

// join starts a new member.
func (y *dynasty) join(s *site, r *reign) {
	if s.running != nil || s.Byzantine() {
		return
	}
	s.running = r
	y.report.Joined++
	if err := y.open(s, nil, true); err != nil {
		y.Fatalf("%s cannot join epoch %d: %v", s, r.Cluster.Epoch, err)
	}
}

// decide asks for votes, and submits the decision when there are enough, until something was decided or it is too late.
func (y *dynasty) decide(next *reign) {
	r := next.before
	if r.next != nil {
		return
	}
	if y.Calendar() > next.document.Change.Until.UnixNano() {
		y.After(kernel.Span(y.Rand, 0, 200*time.Millisecond), func() {
			if r == y.newest {
				y.propose()
			}
		})
		return
	}
	y.After(kernel.Span(y.Rand, 50*time.Millisecond, 300*time.Millisecond), func() { y.decide(next) })
	ready := 0
	for _, s := range r.sites {
		y.vote(s, next)
	}
	for _, s := range next.sites {
		if next.voters.Has(s.Number) || r.id(s) == 0 && s.term != nil {
			ready++
		}
	}
	if next.voters.Len() < r.Group.Quorum() || ready < next.Group.Quorum() {
		return
	}
	decision, err := reconfig.NewDecision(r.Cluster, next.document, next.votes)
	if err != nil {
		y.Fatalf("no reconfiguration certificate despite the votes of %s: %v", next.voters, err)
		return
	}
	next.payload = decision.Payload()
	if s := y.someone(r); s != nil {
		s.own(y, next.payload)
	}
}

// vote lets a replica vote for a change, if it can be asked.
func (y *dynasty) vote(s *site, next *reign) {
	t := s.term
	if t == nil || t.reign != next.before || next.voters.Has(s.Number) || y.FaultPhase() && y.Rand.IntN(3) == 0 {
		return
	}
	var vote reconfig.Vote
	if s.Byzantine() {
		vote = reconfig.NewVote(s.keyIn(t.reign), t.reign.Cluster, int(t.ID), next.document)
		if y.Rand.IntN(3) == 0 {
			vote = y.misvote(s, next)
		}
	} else {
		var by *site // the machine whose owner wants it to have a new key
		if w := next.document.Change.Renewal; w != nil {
			by = t.reign.sites[w.Replica-1]
		}
		var err error
		if vote, err = t.votes(next.document, by); err != nil {
			return // the next one may have better luck
		}
	}
	next.votes = append(next.votes, vote)
	if vote.Check(t.reign.Cluster, next.document) == nil {
		next.voters = next.voters.With(s.Number)
	}
}

// misvote is a vote that does not count: one from earlier, with a former key, or in the name of another replica.
func (y *dynasty) misvote(s *site, next *reign) reconfig.Vote {
	r := next.before
	id := int(r.id(s))
	switch y.Rand.IntN(3) {
	case 0:
		if votes := r.votes; len(votes) > 0 {
			return votes[y.Rand.IntN(len(votes))]
		}
	case 1:
		return reconfig.NewVote(s.seeded(1000), r.Cluster, id, next.document)
	}
	return reconfig.NewVote(s.keyIn(r), r.Cluster, id%r.Group.N()+1, next.document)
}

// someone is a correct machine whose replica is in an epoch; nil if there is none.
func (y *dynasty) someone(r *reign) *site {
	for range 10 {
		if s := r.sites[y.Rand.IntN(len(r.sites))]; s.term != nil && s.term.reign == r && !s.Byzantine() && !s.term.Passive {
			return s
		}
	}
	return nil
}

// forge submits what looks like a decision and is none: one with too few votes, one that came too late, or an earlier
// one.
func (y *dynasty) forge() {
	next := y.reigns[y.Rand.IntN(len(y.reigns))]
	s := y.someone(y.newest)
	if s == nil || next.document == nil {
		return
	}
	payload := next.payload
	if payload == nil {
		votes := slices.DeleteFunc(slices.Clone(next.votes), func(v reconfig.Vote) bool {
			return v.Check(next.before.Cluster, next.document) != nil
		})
		slices.SortFunc(votes, func(a, b reconfig.Vote) int { return a.Replica - b.Replica })
		votes = votes[:min(len(votes), next.before.Group.Quorum()-1)]
		if len(votes) > 0 && y.Rand.IntN(2) == 0 {
			votes = append(votes, votes[len(votes)-1])
		}
		payload = reconfig.Decision{Epoch: next.Cluster.Epoch, Change: next.document.Digest(),
			Until: next.document.Change.Until, Votes: votes}.Payload()
	}
	y.council.forged = max(y.council.forged+1, uint64(y.Calendar())/1000)
	u := wire.Update{Client: kernel.ClientID(1000), Seq: y.council.forged, Payload: payload}
	s.submit(u)
}

// began notes that the first correct replica has come to an epoch. Liars follow when they like.
func (y *dynasty) began(r *reign) {
	if r.before == nil || r.before.next == r {
		return
	}
	if r.before.next != nil {
		y.Fatalf("epoch %d begins twice", r.Cluster.Epoch)
		return
	}
	switch survivors := r.document.Change.Survivors != nil; {
	case survivors && !r.called:
		y.Fatalf("epoch %d begins by a forced reconfiguration that the operators have withdrawn", r.Cluster.Epoch)
	case !survivors && r.payload == nil:
		y.Fatalf("epoch %d begins by a reconfiguration that was never decided", r.Cluster.Epoch)
	}
	r.before.next, y.newest = r, r
	y.renewed(r)
	y.report.Epochs++
	y.court.moved = y.Now
	y.Logf("epoch %d begins after ordinal %d", r.Cluster.Epoch, r.before.ended.Cut)
	for _, s := range r.before.sites {
		if r.id(s) == 0 {
			y.report.Removed++
		}
	}
	for _, s := range r.sites {
		switch {
		case !s.Byzantine():
			y.After(kernel.Span(y.Rand, 0, 300*time.Millisecond), func() { y.join(s, r) })
		case y.Rand.IntN(4) > 0:
			y.After(kernel.Span(y.Rand, 0, 300*time.Millisecond), func() { y.follow(s, r) })
		}
	}
	y.After(kernel.Span(y.Rand, 0, 500*time.Millisecond), y.propose)
}

// follow lets a liar go on in an epoch, with the state that correct replicas have.
func (y *dynasty) follow(s *site, r *reign) {
	if s.gone {
		return
	}
	for _, other := range r.before.sites {
		if c := other.Checkpoints.Find(r.before.ended.Cut); c != nil && !other.Byzantine() {
			s.Stop()
			s.running = r
			if err := y.open(s, c, true); err != nil {
				y.Fatalf("%s cannot start its attack in epoch %d: %v", s, r.Cluster.Epoch, err)
			}
			return
		}
	}
}

// draft makes a change of a running epoch.
func (y *dynasty) draft(r *reign) (*reign, error) {
	c := r.Cluster
	c.Epoch, c.Survivors = c.Epoch+1, [32]byte{}
	if y.Rand.IntN(3) == 0 {
		c.Rules = max(c.Rules, 2+int(c.Epoch)%4)
	}
	if y.mixture != nil && y.mixture.IntN(3) == 0 {
		c.Rules = config.NewestRules
	}
	if y.Rand.IntN(2) == 0 {
		drawWindows(y.Rand, &c.Limits)
	}
	if c.Rules > config.ReleaseRules && y.Rand.IntN(3) == 0 {
		c.Limits.Sessions = kernel.Choose(y.Rand, 512, 1024, 2000)
	}
	lost := slices.ContainsFunc(r.sites, func(s *site) bool { return s.isIll() })
	if y.Rand.IntN(3) > 0 && !lost {
		y.members(r, &c)
	}
	change := reconfig.Change{Cluster: c.ID, Epoch: c.Epoch, Before: r.Cluster.Digest(), Next: c,
		Until: time.Unix(0, y.Calendar()+int64(kernel.Choose(y.Rand, 200*time.Millisecond, 2*time.Second,
			10*time.Second))).UTC(),
		Operators: y.council.operators()}
	return y.signed(r, change)
}

// signed is an epoch that may follow another one, by a change that the operators sign.
func (y *dynasty) signed(r *reign, change reconfig.Change) (*reign, error) {
	change.Next.FormerF = reconfig.FormerF(r.Cluster, change.Next)
	d, err := reconfig.NewDocument(change)
	var key *reconfig.SubmissionKey
	if change.Survivors != nil {
		d, key, err = reconfig.NewForced(change, [32]byte{1, byte(len(y.reigns)), byte(len(y.reigns) >> 8)})
	}
	if err != nil {
		return nil, err
	}
	d.Sign(y.council.key)
	next, err := y.newReign(d.Change.Next, d, r)
	if err == nil {
		next.key = key
	}
	return next, err
}

// members draws who is a replica of the next epoch. As many of the running one stay as have to, and no more liars than
// it tolerates.
func (y *dynasty) members(r *reign, c *config.Cluster) {
	same := [2]int{r.Group.F(), r.Group.K()}
	fk := kernel.Choose(y.Rand, same, same, same, [2]int{1, 0}, [2]int{1, 1}, [2]int{0, 1})
	if y.plan.off != 0 || y.plan.rounds > 0 {
		fk = same // a clock that is wrong is one of those that the cluster can do without; and so are intruders
	}
	g := group.MustNew(fk[0], fk[1])
	var stay []*site
	lie := 0
	for _, i := range y.Rand.Perm(len(r.sites)) {
		if s := r.sites[i]; !s.Byzantine() || lie < g.F() {
			stay = append(stay, s)
			if s.Byzantine() {
				lie++
			}
		}
	}
	stay = stay[:min(len(stay), g.N())]
	least, fresh := r.Group.OneCorrect()+r.Group.K()+g.F(), y.Rand.IntN(2)
	if len(stay)-fresh >= least {
		stay = stay[:len(stay)-fresh]
	}
	if len(stay) < least || len(y.sites)+g.N()-len(stay) > mostSites {
		return
	}
	lie = 0
	for _, s := range stay {
		if s.Byzantine() {
			lie++
		}
	}
	for len(stay) < g.N() {
		lies := lie < g.F() && y.plan.liars > 0 && y.Rand.IntN(3) == 0
		if lies {
			lie++
		}
		stay = append(stay, y.build(lies))
	}
	y.Rand.Shuffle(len(stay), func(i, j int) { stay[i], stay[j] = stay[j], stay[i] })
	c.F, c.K, c.Replicas = g.F(), g.K(), nil
	for i, s := range stay {
		member := s.replica(i + 1)
		if id := r.id(s); id != 0 {
			was := &r.Cluster.Replicas[id.Index()]
			member.PublicKey, member.Identity = was.PublicKey, was.Identity
		}
		c.Replicas = append(c.Replicas, member)
	}
}
