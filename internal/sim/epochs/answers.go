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

// What replicas of a dynasty answer when others ask them.

// answers is what a machine answers; false if nobody there has the key that whoever asks wants to see.
func (s *site) answers(asks *term, r *membership.Request) (a membership.Answer, ok bool) {
	t := s.term
	if t == nil {
		return a, false
	}
	if s.Byzantine() || slices.Contains(s.stolen, r.To.Key) { // who has the key answers in its place
		return s.lies(asks, r)
	}
	own := s.keyIn(t.reign).Public().(ed25519.PublicKey)
	if r.To.Key != "" && (r.To.Key != string(own) || !s.speaks(t.reign)) {
		return a, false
	}
	switch r.Topic {
	case membership.AskReport:
		a.Report = t.report()
	case membership.AskNext, membership.AskChain:
		a.Changes = s.served(r.Epoch)
		if r.Topic == membership.AskNext {
			a.Changes = a.Changes[:min(1, len(a.Changes))]
		}
	case membership.AskRosters:
		a = s.showRosters(r, s.begun)
	case membership.AskFind:
		if d := s.Find(r.Change); d != nil {
			a.Changes = []*reconfig.Document{d}
		}
	case membership.AskVote:
		a.Vote, a.Err = t.votes(r.Renewal, asks.site)
	case membership.AskDecision:
		a.Err = t.decides(r.Decision)
	case membership.AskReset:
		t.world.anew.heard = append(t.world.anew.heard, r.Notice)
		a.Notice, a.Err = t.member.Hear(r.Epoch, r.Notice)
		t.lives()
	}
	return a, !t.Ended || a.Err == nil
}

// report is where a correct replica says that it is: see package replica, State.
func (t *term) report() *membership.Report {
	s, status := t.site, t.Host.Core().Status()
	r := &membership.Report{Replica: int(t.ID), Epoch: t.reign.Cluster.Epoch, Config: t.reign.Cluster.Digest(),
		Rules: config.NewestRules, Executed: status.Executed, Proposed: status.Proposed, Doing: string(t.state)}
	if operators, err := s.operators(); err == nil {
		r.Operators = &operators
	}
	membership.SetEnding(r, t.Host.Ending())
	membership.SetPledge(r, s.pledges[t.reign])
	if c := t.newest(); c != nil {
		r.Newest, r.Digest = c.Ordinal, membership.Digest(c.Digest)
	}
	if !t.silent {
		witness := host.Testify(t.ID, &status, t.Host.Position(&status), t.uncertain(), t.since)
		membership.Testify(r, witness, t.uncertain())
	}
	return r
}

// votes asks a correct replica for its vote. For a key rotation, by is the machine that responds to the challenge.
func (t *term) votes(d *reconfig.Document, by *site) (reconfig.Vote, error) {
	v := membership.Voter{Config: t.member.Config(), Digest: t.reign.Cluster.Digest(), Key: t.site.keyIn(t.reign),
		Process: t}
	if d.Change.Renewal == nil {
		return v.Vote(d)
	}
	challenge := [32]byte{8: byte(t.site.Number)}
	binary.LittleEndian.PutUint64(challenge[:], uint64(t.world.Now))
	proof := ed25519.Sign(by.keys[0], reconfig.LiveStatement(d, challenge))
	t.world.spy.proof, t.world.spy.wanted = proof, d
	return v.Renew(d.Encode(), challenge, proof)
}

// These methods implement membership.Process. A simulated machine supports every configuration, and never waits.

func (*term) CheckTransport() error                 { return nil }
func (*term) CheckSupport(*reconfig.Document) error { return nil }
func (*term) CheckVersion(*reconfig.Document) error { return nil }

func (t *term) CheckPause(d *reconfig.Document) error {
	return t.site.renewals.Check(t.world.Now, t.member.Config(), d)
}

func (t *term) AwaitReady(time.Duration) error {
	return t.member.Config().CheckReady(t.connected(), string(t.state))
}

func (t *term) Store(d *reconfig.Document, _ time.Duration) error {
	s, y := t.site, t.world
	next, err := y.reignOf(d)
	if err != nil {
		y.Fatalf("%s votes for a reconfiguration that no replica can apply: %v", t, err)
	} else if !slices.Contains(s.wants, next) && !y.writes(s, func() { s.wants = append(s.wants, next) }) {
		return errFallen
	}
	return err
}

// decides submits what is a decision, and nothing else.
func (t *term) decides(payload []byte) error {
	change, ok := t.reign.Shared.Ballot().Decides(payload, 0)
	if !ok {
		return errors.New("not a valid reconfiguration certificate for this epoch")
	}
	if next := t.world.reignWith(change); next != nil && next.payload == nil {
		next.payload = payload
	}
	t.site.own(t.world, payload)
	return nil
}
