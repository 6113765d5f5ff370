package epochs

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
)

// answer handles a membership request. It returns false if the machine is down or lacks the expected key.
func (m *machine) answer(asks *replica, q *membership.Request) (a membership.Answer, ok bool) {
	r := m.replica
	if r == nil {
		return a, false
	}
	if m.Byzantine() || slices.Contains(m.stolen, q.To.Key) { // the adversary has the key
		return m.answerFalsely(asks, q)
	}
	own := m.keyIn(r.epoch).Public().(ed25519.PublicKey)
	if q.To.Key != "" && (q.To.Key != string(own) || !m.hasKey(r.epoch)) {
		return a, false
	}
	switch q.Topic {
	case membership.AskReport:
		a.Report = r.report()
	case membership.AskNext, membership.AskChain:
		a.Changes = m.served(q.Epoch)
		if q.Topic == membership.AskNext {
			a.Changes = a.Changes[:min(1, len(a.Changes))]
		}
	case membership.AskRosters:
		a = m.showRosters(q, m.knownEpochs())
	case membership.AskLedger:
		a.Rosters = m.showLedger(q, m.knownEpochs())
	case membership.AskFind:
		if d := m.Find(q.Change); d != nil {
			a.Changes = []*reconfig.Document{d}
		}
	case membership.AskVote:
		a.Vote, a.Err = r.vote(q.Renewal, asks.machine)
	case membership.AskDecision:
		a.Err = r.decide(q.Decision)
	case membership.AskReset:
		r.sim.resets.heard = append(r.sim.resets.heard, q.Notice)
		a.Notice, a.Err = r.member.Hear(q.Epoch, q.Notice)
		r.wakeMember()
	}
	return a, !r.Ended || a.Err == nil
}

// report corresponds to State in package replica.
func (r *replica) report() *membership.Report {
	m, status := r.machine, r.Host.Core().Status()
	report := &membership.Report{Replica: int(r.ID), Epoch: r.epoch.Cluster.Epoch, Config: r.epoch.Cluster.Digest(),
		Rules: config.NewestRules, Executed: status.Executed, Proposed: status.Proposed, Doing: string(r.status.state)}
	if operators, err := m.operators(); err == nil {
		report.Operators = &operators
	}
	membership.SetEnding(report, r.Host.Ending())
	if report.Ending != 0 && !m.Byzantine() { // a crash may have preceded handleEnding's check
		r.sim.checker.checkEnding(r, r.Host.Ending())
	}
	membership.SetPledge(report, m.dir.pledges[r.epoch])
	if c := r.newest(); c != nil {
		report.Newest, report.Digest = c.Ordinal, membership.Digest(c.Digest)
	}
	if !r.startup.silent {
		witness := host.Testify(r.ID, &status, r.Host.Position(&status), r.uncertain(), r.startup.since)
		membership.Testify(report, witness, r.uncertain())
	}
	return report
}

// vote asks a correct replica for its vote. For a key rotation, by is the machine that responds to the challenge.
func (r *replica) vote(d *reconfig.Document, by *machine) (reconfig.Vote, error) {
	v := membership.Voter{Config: r.member.Config(), Digest: r.epoch.Cluster.Digest(), Key: r.machine.keyIn(r.epoch),
		Process: r}
	if d.Change.Renewal == nil {
		return v.Vote(d)
	}
	challenge := [32]byte{8: byte(r.machine.Number)}
	binary.LittleEndian.PutUint64(challenge[:], uint64(r.sim.Now))
	proof := ed25519.Sign(by.keys[0], reconfig.LiveStatement(d, challenge))
	r.sim.eavesdropper.proof, r.sim.eavesdropper.wanted = proof, d
	return v.Renew(d.Encode(), challenge, proof)
}

// These methods implement membership.Process. A simulated machine supports every configuration, and never waits.

func (*replica) CheckTransport() error                 { return nil }
func (*replica) CheckSupport(*reconfig.Document) error { return nil }
func (*replica) CheckVersion(*reconfig.Document) error { return nil }

func (r *replica) CheckPause(d *reconfig.Document) error {
	return r.machine.renewals.Check(r.sim.Now, r.member.Config(), d)
}

func (r *replica) AwaitReady(time.Duration) error {
	return r.member.Config().CheckReady(r.connected(), string(r.status.state))
}

func (r *replica) Store(d *reconfig.Document, _ time.Duration) error {
	m, s := r.machine, r.sim
	if err := r.try(d); err != nil {
		return err
	}
	next, err := s.epochOf(d)
	if err != nil {
		s.Fatalf("%s votes for a reconfiguration that no replica can apply: %v", r, err)
	} else if !slices.Contains(m.dir.voted, next) && !s.write(m, func() { m.dir.voted = append(m.dir.voted, next) }) {
		return errPowerLoss
	}
	return err
}

// try performs the trial of a change, as package replica does. In the fault phase, any operation may fail.
func (r *replica) try(d *reconfig.Document) error {
	s, m := r.sim, r.machine
	t := membership.Trial{Running: &r.epoch.Cluster, Change: d, ID: int(r.ID), Snapshots: true, Direct: true,
		Self: slices.IndexFunc(d.Change.Next.Replicas, m.owns) + 1, Joining: d.Change.Before != r.epoch.Cluster.Digest(),
		HasState: r.newest() != nil}
	var results []membership.TrialResult
	for _, check := range t.Checks() {
		result := membership.TrialResult{TrialCheck: check, Failed: make([]error, len(check.Peers))}
		if s.strikes(100) {
			result.Err = errors.New("an operation of its trial has failed")
		}
		for i, member := range check.Peers {
			if peer := s.owner(member.PublicKey); peer.replica == nil || !s.canAsk(m, peer) {
				result.Failed[i] = errNoAnswer
			}
		}
		results = append(results, result)
		if refusal := t.Judge(results).Refusal; refusal != nil {
			return refusal
		}
	}
	return nil
}

// decide submits a payload if it is a valid certificate.
func (r *replica) decide(payload []byte) error {
	change, ok := r.epoch.Shared.Ballot().Decides(payload, 0)
	if !ok {
		return errors.New("not a valid reconfiguration certificate for this epoch")
	}
	if next := r.sim.epochWith(change); next != nil && next.certificate == nil {
		next.certificate = payload
	}
	r.machine.submitOwn(payload)
	return nil
}
