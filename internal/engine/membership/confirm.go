package membership

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Verification (evidence.go) shows that a change could have begun an epoch, and confirmation that it did. Package
// succession has the thresholds. This file asks the peers on its behalf.

// agree returns an answer that more than f members of a trusted epoch give, not counting this replica.
func agree[A comparable](o *observer, trusted *config.Cluster, says func(Peer) (A, bool)) (A, bool) {
	return succession.Agreed(succession.MembersOf(trusted), func(id int) (none A, ok bool) {
		r, ok := trusted.Replica(id)
		if !ok || slices.Contains(o.own, string(r.PublicKey)) {
			return none, false
		}
		return says(peerOf(&r))
	})
}

// attested is agree for a single statement.
func (o *observer) attested(trusted *config.Cluster, says func(Peer) bool) bool {
	_, ok := agree(o, trusted, func(p Peer) (struct{}, bool) { return struct{}{}, says(p) })
	return ok
}

// witnessed reports whether enough replicas confirm that a valid change has begun the next epoch.
func (o *observer) witnessed(d *reconfig.Document) bool {
	return o.confirmedBy(o.witnessesOf(d), d)
}

// witnessesOf returns the replicas that can confirm the last change of a valid chain. A completion by trusted operators
// replaces the witnesses up to that change.
func (o *observer) witnessesOf(chain ...*reconfig.Document) *succession.Witnesses {
	for _, d := range slices.Backward(chain) {
		if operators, ok := o.completedBy(d, chain[0]); ok {
			return succession.WitnessesUnder(&o.cfg.Cluster, operators, chain...)
		}
	}
	return succession.WitnessesOf(&o.cfg.Cluster, chain...)
}

// completedBy returns the trusted operators that have signed d, if it is completed. Those are the replica's own, and
// those of the first change in the chain if the replica has seen that decided. Others may be of an abandoned change.
func (o *observer) completedBy(d, first *reconfig.Document) (_ reconfig.Operators, ok bool) {
	if !d.Completed() {
		return reconfig.Operators{}, false
	}
	if own, err := o.cfg.Operators(); err == nil && d.CheckSigned(own) == nil {
		return own, true
	}
	next := first.Change.Operators
	return next, first.Digest() == o.self.Ending.Change && d.CheckSigned(next) == nil
}

// confirmedBy reports whether enough witnesses, each under its own key, show last as the change that began its epoch.
func (o *observer) confirmedBy(witnesses *succession.Witnesses, last *reconfig.Document) bool {
	epoch, change := last.Change.Epoch, last.Digest()
	return witnesses.Confirm(func(r config.Replica) bool {
		if slices.Contains(o.own, string(r.PublicKey)) {
			return false
		}
		a := o.ask(Question{Topic: AskNext, To: peerOf(&r), Epoch: epoch - 1})
		return a.first(epoch) != nil && a.digest == change
	})
}

// established reports whether the last change of a chain has begun its epoch. If operators may have replaced the
// replica's own witnesses, it asks the source of the chain for signed rosters, by which the new members count too.
func (o *observer) established(source Peer, chain *verifiedChain) bool {
	last := chain.last()
	witnesses := chain.witnesses.get(func() *succession.Witnesses { return o.witnessesOf(chain.changes...) })
	if start, useful := witnesses.ProofStart(); useful {
		q := Question{Topic: AskRosters, To: source, Epoch: last.Change.Epoch, Trusted: string(start.Encode())}
		proof := o.ask(q)
		if proof != nil && proof != chain.proof {
			chain.proof = proof
			witnesses.Prove(proof.Rosters)
		}
	}
	return o.confirmedBy(witnesses, last)
}

// entered reports whether a correct member runs the epoch that a decided change begins.
func (o *observer) entered(next *config.Cluster) bool {
	digest := Digest(next.Digest())
	return o.attested(next, func(p Peer) bool {
		r := o.report(p)
		return r != nil && r.Config == digest && r.Newest > 0 // a new member has no checkpoint until then
	})
}

// bestCopy chooses among the copies of a confirmed change, one of which is from a correct peer; nil means wait. The
// digest does not cover signatures, and a new replica does not know which operators had to sign.
func (t *epochTracker) bestCopy(copies []*claim) *reconfig.Document {
	peers := map[string]int{} // by set of signers
	for _, a := range copies {
		if set := a.signerSet(); set != "" {
			peers[set]++
		}
	}
	best := slices.MaxFunc(copies, func(a, b *claim) int {
		x, y := a.signerSet(), b.signerSet()
		return cmp.Or(peers[x]-peers[y], len(x)-len(y))
	})
	if len(peers) <= 1 || peers[best.signerSet()] > max(t.cfg.Cluster.F, t.cfg.Cluster.FormerF) {
		return best.Changes[0]
	}
	// Correct peers can have different signatures too, so the wait for more copies must end.
	t.copyDeadline = cmp.Or(t.copyDeadline, t.now.Add(AnswerTime))
	if t.now < t.copyDeadline {
		t.advice.wake = t.copyDeadline
		return nil
	}
	for _, a := range slices.Insert(copies, 0, best) {
		if d := a.Changes[0]; d.CheckSigned(d.Change.Operators) == nil { // most changes keep the operators
			return d
		}
	}
	return best.Changes[0]
}
