package epochs

import (
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sim/driver"
)

// All Byzantine replicas give the same false answers to membership requests, so f+1 of them would be trusted.

// answerFalsely returns a Byzantine replica's answer, or false for none.
func (m *machine) answerFalsely(asks *replica, q *membership.Request) (a membership.Answer, ok bool) {
	s := m.sim
	if q.To.Key != "" && s.owner(ed25519.PublicKey(q.To.Key)) != m || s.Rand.IntN(8) == 0 {
		return a, false
	}
	switch q.Topic {
	case membership.AskReport:
		a.Report = s.falseReport(asks)
	case membership.AskNext, membership.AskChain:
		a.Changes = s.falseChain(max(q.Epoch, s.replayer.withheld))
		for i, d := range a.Changes {
			a.Changes[i] = s.stripSignatures(d)
		}
	case membership.AskRosters:
		a = m.forgeRosters(q)
	case membership.AskLedger:
		a.Rosters = m.forgeLedger(q)
	case membership.AskFind:
		if next := s.epochWith(q.Change); next != nil && s.Rand.IntN(2) == 0 {
			a.Changes = append(a.Changes, s.stripSignatures(next.document))
		}
	case membership.AskVote:
		running := asks.epoch.Cluster
		a.Vote = reconfig.NewVote(m.keyOf(q.To.Key), running, int(asks.epoch.id(m)), q.Renewal)
		if s.Rand.IntN(3) == 0 {
			a.Vote.Replica = a.Vote.Replica%asks.epoch.Group.N() + 1
		}
	case membership.AskReset:
		a.Notice = s.resets.falseNotice(m, asks.epoch)
	}
	return a, true
}

// stripSignatures removes a change's signatures half of the time. Its digest does not cover them.
func (s *simulation) stripSignatures(d *reconfig.Document) *reconfig.Document {
	if s.Now/clock.Instant(time.Millisecond)%2 == 0 {
		return d
	}
	return must(reconfig.NewDocument(d.Change))
}

// falseReport returns the report of Byzantine replicas: an undecided change, and a state that is false or obsolete.
func (s *simulation) falseReport(asks *replica) *membership.Report {
	c := &asks.epoch.Cluster
	old := s.oldState(asks)
	report := &membership.Report{Epoch: c.Epoch, Config: c.Digest(), Newest: old.Ordinal,
		Digest: membership.Digest(old.Digest), Began: old.Ordinal, BeganDigest: membership.Digest(old.Digest), Ending: 1,
		Executed: 1 << 40, Heard: make([]uint64, asks.epoch.Group.N()), At: &host.Position{},
		Doing: string(membership.Running)}
	if next := s.abandoned(asks.epoch); next != nil {
		report.Over, report.EndingBy = next.change, next.change
	}
	if s.resets != nil && s.Rand.IntN(2) == 0 { // although it also resigns
		report.Pledged = asks.epoch.ended.Change
	}
	switch s.Rand.IntN(8) {
	case 0: // too many messages, or too many replicas
		report.Heard = slices.Repeat([]uint64{1 << 60}, len(report.Heard)+s.Rand.IntN(2))
	case 1:
		report.At = &host.Position{View: 1 << 40, Installed: true, Proposed: 1 << 40, Ordered: 1 << 40}
	case 2:
		report.Doubts = true
	case 3:
		report.Epoch++ // with an existing state, to make the replica leave early
	case 4:
		report.Doing = string(membership.Rekeying)
	}
	return report
}

// oldState returns the oldest of the correct replicas' newest checkpoints, or one that never existed.
func (s *simulation) oldState(asks *replica) *driver.Checkpoint {
	old := &driver.Checkpoint{Ordinal: 1}
	for _, m := range asks.epoch.machines {
		c := m.dir.newest
		if m.Byzantine() || m == asks.machine || m.replica == nil || m.replica.epoch != asks.epoch || c == nil ||
			!m.Checkpoints.Has(c.Ordinal) {
			continue
		}
		if old.Ordinal == 1 || c.Ordinal < old.Ordinal {
			old = c
		}
	}
	return old
}

// attackRotation lets a Byzantine replica request a valid or invalid key. It keeps the votes, and submits the
// certificate later.
func (s *simulation) attackRotation() {
	e := s.newest
	m := e.attacker()
	if m == nil || m.reclaimed || !feature.KeyRotation.In(e.Cluster.Rules) {
		return
	}
	public := s.foreignKey(e, m)
	good := public == nil
	if good {
		m.keys = append(m.keys, m.deriveKey(len(m.keys)))
		public = m.keys[len(m.keys)-1].Public().(ed25519.PublicKey)
	}
	d, err := reconfig.NewRenewal(e.Cluster, s.operators.public(), int(e.id(m)), public, m.certify)
	if err != nil {
		return // the configuration would be invalid
	}
	d.Introduce(e.Cluster, m.keys[len(m.keys)-1])
	var votes []reconfig.Vote
	for _, other := range e.machines {
		r := other.replica
		switch {
		case other == m || other.Byzantine():
			votes = append(votes, reconfig.NewVote(other.keyIn(e), e.Cluster, int(e.id(other)), d))
		case r == nil || r.epoch != e || s.Rand.IntN(4) == 0:
		default:
			v, err := r.vote(d, m)
			if err != nil {
				continue
			}
			if !good {
				s.Fatalf("%s votes for a key that %s does not have", r, m)
				return
			}
			votes = append(votes, v)
		}
	}
	if decision, err := reconfig.NewDecision(e.Cluster, d, votes); err == nil {
		s.within(2*time.Second, func() { s.submitKept(e, decision.Payload()) })
	}
}

// foreignKey draws a key that a Byzantine replica does not have, or nil for a valid rotation.
func (s *simulation) foreignKey(e *epoch, m *machine) ed25519.PublicKey {
	switch s.Rand.IntN(6) {
	case 0:
		other := e.machines[s.Rand.IntN(len(e.machines))]
		if other != m {
			return other.keyIn(e).Public().(ed25519.PublicKey)
		}
	case 1:
		return make(ed25519.PublicKey, ed25519.PublicKeySize) // of low order
	case 2:
		return m.deriveKey(1000).Public().(ed25519.PublicKey)
	case 3:
		return s.operators.public().Keys[0]
	}
	return nil
}

// submitKept gives a certificate that the adversary has kept to a correct replica of the newest epoch.
func (s *simulation) submitKept(of *epoch, payload []byte) {
	m := s.randomActive(s.newest)
	if m == nil {
		return
	}
	if change, ok := of.Shared.Ballot().Decides(payload, 0); ok && of == s.newest {
		if next := s.epochWith(change); next != nil && next.certificate == nil {
			next.certificate = payload
		}
	}
	m.submitOwn(payload)
}
