package epochs

import (
	"errors"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/change"
)

// submitChange runs a command for an ordinary change. Until the epoch ends, the operators repeat the command with the
// absent replicas that its error names, and draft another change when this one expires.
func (s *simulation) submitChange(kind change.Kind, next *epoch, absent ...int) {
	c := &command{sim: s, kind: kind, base: next.before, next: next, named: absent}
	c.repeat = func() {
		switch {
		case next.before != s.newest:
		case s.Calendar() > next.document.Change.Until.UnixNano():
			s.propose()
		case c.ballot != nil:
			s.submitChange(kind, next, append(c.absent, c.ballot.Refusers()...)...)
		default:
			s.submitChange(kind, next, c.absent...)
		}
	}
	c.launch()
}

func (c *command) performOrdinary(a change.Action) (change.Outcome, error) {
	switch a.Stage {
	case change.Surveying, change.Replanning, change.Rebasing:
		return c.findVoters(a)
	case change.Signing:
		signed := c.next.document.Change
		signed.Absent, signed.Series = c.absent, [32]byte{}
		c.next = c.sim.sign(c.base, signed)
	case change.Voting:
		return c.collect()
	case change.Deciding:
		if c.turn%4 == 0 { // the last replica may keep the certificate to itself
			to := c.voters[c.sim.operators.rng.IntN(len(c.voters))]
			c.request(c.base, to.Replica, membership.Request{Topic: membership.AskDecision, Decision: c.next.certificate})
		}
		b := c.survey(c.base)
		return until(b.Ended(b.Members))
	case change.Ending:
		b := c.survey(c.base)
		fate := b.Identify(c.next.document, b.Members, c.shown)
		if fate == change.Superseded {
			return change.Overtaken, nil
		}
		return until(fate == change.Enacted)
	case change.Tracing:
		e, now := c.find()
		if now != nil && e == c.base && now.Ended(now.Members) {
			return waiting, nil
		}
		return c.describe(c.base).Trace(c.next.document, now, c.shown), a.Err
	case change.Awaiting:
		return until(c.hasQuorum(c.survey(c.next)))
	}
	return change.OK, nil
}

// findVoters surveys the running epoch. If that is a later one, it first moves the change there.
func (c *command) findVoters(a change.Action) (change.Outcome, error) {
	e, b := c.find()
	switch {
	case e != c.base:
		return c.moveTo(e, b, a.Late)
	case b == nil, len(c.sent) > 0 && c.sent[len(c.sent)-1].before == e:
		return change.Unsettled, errors.New("too few replicas agree on the running epoch")
	}
	voters, absent, err := b.Voters(c.next.Cluster, c.named, c.started)
	if c.voters, c.absent = voters, absent; err == nil {
		return change.OK, nil
	}
	for _, m := range b.Members {
		if m.State.Operators == nil || m.State.Epoch != b.Epoch {
			c.absent = append(c.absent, m.ID)
		}
	}
	if b.Unsettled() || a.Stage != change.Surveying {
		return change.Unsettled, err
	}
	return change.Again, err
}

// moveTo makes a later epoch the base of the change, if only key rotations lie between them.
func (c *command) moveTo(e *epoch, b *change.Base, late bool) (change.Outcome, error) {
	d, fate := c.next.document, change.Superseded
	switch {
	case c.kind == change.Signed:
		fate = b.Fate(d, c.shown)
	case change.LeadsTo(&d.Change, b.Cluster, b.Operators):
		fate = change.Current
	case reconfig.EqualExceptRotations(c.base.Cluster, e.Cluster) && e.Forced == nil:
		fate = change.Undecided
	}
	resized := len(c.next.machines) != len(e.machines) // a smaller cluster may not tolerate the disks that e has lost
	switch {
	case fate == change.Current, fate == change.Enacted:
		return change.InEffect, nil
	case fate == change.Superseded:
		return change.Overtaken, nil
	case fate == change.Untraced, late, resized, c.sim.changesDone():
		return change.Failed, nil
	case c.kind == change.Signed:
		c.next = c.sim.rebased(d, e)
	default:
		moved := d.Change
		moved.Next = reconfig.NextAfter(moved, b.Cluster)
		c.next = c.sim.sign(e, moved)
	}
	c.base = e
	return change.Moved, nil
}

// collect asks one voter in each event, and then judges the votes.
func (c *command) collect() (change.Outcome, error) {
	if c.turn == 0 {
		c.ballot, c.sent = change.NewBallot(c.describe(c.base), c.next.document, c.voters), append(c.sent, c.next)
	}
	if c.turn < len(c.voters) {
		id := c.voters[c.turn].ID
		vote, err := c.sim.vote(c.base.machines[id-1], c.next)
		c.ballot.Add(c.sim.Now, id, vote, err)
		if c.sim.strikes(10) {
			c.sim.forgeCertificate(c.next)
		}
		return proceeding, nil
	}
	o, err := c.ballot.Judge(c.sim.Now, c.started)
	if o != change.OK {
		return o, err
	}
	fresh, needed := c.describe(c.base).Fresh(c.next.Cluster), change.Needed(c.next.Cluster, c.voters)
	if c.started(fresh, needed) < needed {
		return change.Failed, errors.New("the next epoch would stall")
	}
	if c.next.certificate, err = c.ballot.Certificate(); err != nil {
		c.sim.Fatalf("no reconfiguration certificate despite enough votes: %v", err)
	}
	return change.OK, nil
}

// started implements change.Started. A new member counts if it passes its trial.
func (c *command) started(fresh []config.Replica, _ int) int {
	return count(fresh, func(member config.Replica) bool {
		r := c.sim.owner(member.PublicKey).replica
		return r != nil && r.try(c.next.document) == nil
	})
}

// shown implements change.Shown.
func (c *command) shown(asked *config.Cluster, epoch uint32) *reconfig.Document {
	var all []*reconfig.Document
	digest, ok := succession.Agreed(succession.MembersOf(asked), func(id int) (digest [32]byte, ok bool) {
		a := c.request(c.base, asked.Replicas[id-1], membership.Request{Topic: membership.AskNext, Epoch: epoch})
		if len(a.Changes) == 0 || a.Changes[0].Change.Epoch != epoch+1 {
			return digest, false
		}
		all = append(all, a.Changes[0])
		return a.Changes[0].Digest(), true
	})
	if !ok {
		return nil
	}
	return all[slices.IndexFunc(all, func(d *reconfig.Document) bool { return d.Digest() == digest })]
}
