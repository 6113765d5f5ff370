package membership

import (
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
)

// Package succession has the thresholds by which a replica accepts statements about epochs. This file asks the peers
// on its behalf.

// agree returns an answer that more than f members of a trusted epoch give, not counting this replica.
func agree[A comparable](m *Member, trusted *config.Cluster, says func(Peer) (A, bool)) (A, bool) {
	return succession.Agreed(succession.MembersOf(trusted), func(id int) (none A, ok bool) {
		r, ok := trusted.Replica(id)
		if !ok || slices.Contains(m.own, string(r.PublicKey)) {
			return none, false
		}
		return says(peerOf(&r))
	})
}

// attested is agree for a single statement.
func (m *Member) attested(trusted *config.Cluster, says func(Peer) bool) bool {
	_, ok := agree(m, trusted, func(p Peer) (struct{}, bool) { return struct{}{}, says(p) })
	return ok
}

// witnessed reports whether enough replicas confirm that a valid change has begun the next epoch.
func (m *Member) witnessed(d *reconfig.Document) bool {
	return m.confirmedBy(m.witnessesOf(d), d)
}

func (m *Member) witnessesOf(chain ...*reconfig.Document) *succession.Witnesses {
	for _, d := range slices.Backward(chain) {
		if operators, ok := m.completedBy(d, chain[0]); ok {
			return succession.WitnessesUnder(&m.cfg.Cluster, operators, chain...)
		}
	}
	return succession.WitnessesOf(&m.cfg.Cluster, chain...)
}

// completedBy returns the trusted operators that have signed d, if it is completed. Those are the replica's own, and
// those of the first change in the chain if the replica has seen that decided. Others may be of an abandoned change.
func (m *Member) completedBy(d, first *reconfig.Document) (_ reconfig.Operators, ok bool) {
	if !d.Completed() {
		return reconfig.Operators{}, false
	}
	if own, err := m.cfg.Operators(); err == nil && d.CheckSigned(own) == nil {
		return own, true
	}
	next := first.Change.Operators
	return next, first.Digest() == m.self.Ending.Change && d.CheckSigned(next) == nil
}

func (m *Member) confirmedBy(witnesses *succession.Witnesses, last *reconfig.Document) bool {
	epoch, change := last.Change.Epoch, last.Digest()
	return witnesses.Confirm(func(r config.Replica) bool {
		if slices.Contains(m.own, string(r.PublicKey)) {
			return false
		}
		a := m.ask(Question{Topic: AskNext, To: peerOf(&r), Epoch: epoch - 1})
		return a.first(epoch) != nil && a.digest == change
	})
}

// established reports whether the last change of a valid chain has begun its epoch. If operators may have replaced the
// replica's own witnesses, it asks the source of the chain for signed rosters.
func (m *Member) established(source Peer, a *Answer) bool {
	last := a.Changes[len(a.Changes)-1]
	if a.witnesses == nil {
		a.witnesses = m.witnessesOf(a.Changes...)
	}
	if start, useful := a.witnesses.ProofStart(); useful {
		proof := m.ask(Question{Topic: AskRosters, To: source, Epoch: last.Change.Epoch, Trusted: string(start.Encode())})
		if proof != nil && proof != a.proof {
			a.proof = proof
			a.witnesses.Prove(proof.Rosters)
		}
	}
	return m.confirmedBy(a.witnesses, last)
}

// entered reports whether a correct member runs the epoch that a decided change begins.
func (m *Member) entered(next *config.Cluster) bool {
	digest := Digest(next.Digest())
	return m.attested(next, func(p Peer) bool {
		r := m.report(p)
		return r != nil && r.Config == digest && r.Newest > 0 // a new member has no checkpoint until then
	})
}
