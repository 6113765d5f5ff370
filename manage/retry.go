package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
)

// A source supplies an ordinary change for each epoch in which a call tries to commit it.
type source interface {
	// replan adapts the plan, which was made for an earlier epoch, to the running one. It returns errOvertaken if the
	// change would have another meaning there, and errInEffect if nothing is left to do.
	replan(p *plan, earlier *runningCluster) error
	// voters returns the replicas that must vote.
	voters(p *plan) ([]survey.Member, error)
	// sign completes p.document.
	sign(p *plan) error
}

var errInEffect = errors.New("the change is in effect")

const (
	// longestFill is for how many empty ordinals a change may pause updates by default: about a minute on a LAN.
	longestFill = 60_000
	// fillTimeout is the timeout that a longer pause requires for each ordinal. The default timeout is never enough.
	fillTimeout = epochTimeout / longestFill
)

// checkPause refuses to end an epoch of rules 1 whose checkpoints are rare, unless the caller waits for the next one.
func (p *plan) checkPause() error {
	ordinals := p.running.Limits.CheckpointOrdinals
	needed := time.Duration(ordinals) * fillTimeout
	if p.running.Rules > config.ReleaseRules || ordinals <= longestFill || p.timeout(epochTimeout) >= needed {
		return nil
	}
	return errkind.Invalid(fmt.Errorf("under rules 1, the change would pause updates for up to %d ordinals "+
		"(limits.checkpoint_ordinals); accept that with --timeout %dm, or force the change "+
		"(docs/operate/upgrade.md#raise-the-protocol-version)", ordinals, needed/time.Minute+1))
}

// commit has a change confirmed, signed and committed, and waits for the next epoch.
func (p *plan) commit(s source, question string) (*Result, error) {
	if err := p.checkPause(); err != nil {
		return nil, err
	}
	voters, err := p.awaitVoters(s, 0)
	if errors.Is(err, errInEffect) {
		return p.finish()
	}
	if err != nil {
		return nil, p.stopped(notDecided, err)
	}
	if err := p.confirm(question); err != nil {
		return nil, err
	}
	if err := p.tryMigration(voters); err != nil && p.document != nil {
		return p.pending(beingVoted, err)
	} else if err != nil {
		return nil, p.stopped(notDecided, err)
	}
	limit := p.timeout(epochTimeout)
	for start := time.Now(); err == nil; {
		if err := s.sign(p); err != nil {
			return nil, err
		}
		t := &transition{runningCluster: p.running, call: p.call, plan: p, document: p.document,
			voters: voters, unfit: p.unfit}
		if err = t.submit(limit); err == nil {
			return p.finish()
		}
		var now *runningCluster
		switch now, err = p.afterFailure(t, err); {
		case errors.Is(err, errInEffect):
			return p.finish()
		case err != nil:
			return p.pending(t.stage, err)
		}
		if err = p.moveTo(now, s); err == nil && time.Since(start) > limit {
			err = change.Unavailable("key rotations or other changes kept coming first for %s; repeat the command", limit)
		}
		if err == nil {
			voters, err = p.awaitVoters(s, survey.Timeout)
		}
		if err == nil && p.review != accepted {
			err = p.confirm(question)
		}
	}
	switch {
	case errors.Is(err, errInEffect):
		return p.finish()
	case p.document.Change.Series != [32]byte{}: // any replica that has it can rebase it
		return p.pending(beingVoted, err)
	}
	return nil, p.stopped(notDecided, err)
}

// afterFailure returns the running cluster if another change has ended the epoch of a failed attempt. Otherwise it
// returns errInEffect, or the error for the caller.
func (p *plan) afterFailure(t *transition, failure error) (*runningCluster, error) {
	if errors.Is(failure, errStatesDiffer) {
		return nil, failure
	}
	lost := errors.Is(failure, errOvertaken)
	now := p.findAgain()
	// While further changes follow, the replicas may not agree on an epoch at first.
	for start := time.Now(); lost && (now == nil || now.Epoch <= t.Epoch); now = p.findAgain() {
		if time.Since(start) > survey.Timeout || chans.Sleep(p.ctx, statePoll) != nil {
			break
		}
	}
	switch {
	case now != nil && now.Epoch > t.Epoch:
	case lost && p.document.Change.Series != [32]byte{}: // a key rotation would not have ended it
		return nil, change.Unavailable("epoch %d has ended without the change, and too few replicas respond; repeat the command",
			t.Epoch)
	default:
		return nil, failure
	}
	if lost {
		return now, nil
	}
	switch p.fate(now) {
	case change.Undecided, change.Superseded:
		return now, nil
	case change.Current, change.Enacted:
		// After a timeout, only a still later epoch shows that a quorum has started the next one.
		if now.Epoch > p.next.Epoch || !errors.Is(failure, context.DeadlineExceeded) {
			return nil, errInEffect
		}
	}
	return nil, failure
}

// findAgain returns the running cluster without reporting it, or nil.
func (p *plan) findAgain() *runningCluster {
	quiet := &plan{call: &call{ctx: p.ctx, options: Cluster{Timeout: p.options.Timeout}}}
	err := quiet.findFrom(p.running.Cluster, p.running.Operators)
	if err != nil || quiet.running.ID != p.running.ID || quiet.running.Operators == nil {
		return nil
	}
	return quiet.running
}

// moveTo makes a later epoch the base of the plan.
func (p *plan) moveTo(now *runningCluster, s source) error {
	earlier := p.running
	p.running = now
	err := s.replan(p, earlier)
	switch {
	case errors.Is(err, errInEffect):
		p.next, p.then = now.Cluster, now.Operators
	case err != nil:
		return err
	default:
		p.say("epoch %d has begun in the meantime; the change still applies", now.Epoch)
	}
	p.compareAgain(earlier)
	return err
}

// awaitVoters returns the voters. A replica cannot vote while it moves to the next epoch, so the replicas are asked at
// least once more, and for a while if an epoch has just ended.
func (p *plan) awaitVoters(s source, patience time.Duration) ([]survey.Member, error) {
	start := time.Now()
	for since, again := start, false; ; again = true {
		voters, err := s.voters(p)
		if p.running.base().Unsettled() {
			patience = survey.Timeout
		}
		late := time.Since(since) > patience || time.Since(start) > p.timeout(epochTimeout)
		if !errors.Is(err, ErrUnavailable) || again && late || chans.Sleep(p.ctx, statePoll) != nil {
			return voters, err
		}
		switch now := p.findAgain(); {
		case now == nil:
		case now.Digest() == p.running.Digest():
			p.running.Members = now.Members // the digest does not cover the operators
		case now.Epoch > p.running.Epoch:
			if err := p.moveTo(now, s); err != nil {
				return nil, err
			}
			since, patience = time.Now(), survey.Timeout
		}
	}
}

// signedFile is a change that operators have signed already. It survives only key rotations, from rules 8 on.
type signedFile struct{}

func (signedFile) replan(p *plan, earlier *runningCluster) error {
	switch p.fate(p.running) {
	case change.Undecided:
		return p.rebase()
	case change.Superseded:
		return earlier.overtaken()
	case change.Untraced:
		return change.Unavailable("too few replicas show which change ended epoch %d; repeat the command", earlier.Epoch)
	}
	return errInEffect
}

func (signedFile) voters(p *plan) ([]survey.Member, error) {
	voters, _, err := p.running.base().Voters(p.next, p.absent, p.started)
	if err == nil {
		err = p.checkSetups(voters)
	}
	return voters, err
}

func (signedFile) sign(*plan) error { return nil }

// rebase adapts the signed change to the running epoch, if only key rotations have followed its base.
func (p *plan) rebase() error {
	if !p.document.CanRebase(&p.running.Cluster) {
		return nil
	}
	d, err := p.document.Rebase(&p.running.Cluster)
	if err == nil {
		p.document, p.next = d, d.Change.Next
	}
	return err
}

// ownChange is a change that the call can sign. Under any rules, it is planned and signed again after key rotations
// and edits of other keys' rights, provided that it still has the effect that the operator has seen.
type ownChange struct {
	change Change // as the caller passed it
}

func (o ownChange) replan(p *plan, earlier *runningCluster) error {
	now := p.running
	if planned := p.change(); change.LeadsTo(&planned, &now.Cluster, now.Operators) {
		return errInEffect
	}
	if !equalExceptLists(earlier.Cluster, now.Cluster) || !change.SameOperators(earlier.Operators, now.Operators) ||
		now.Survivors != [32]byte{} {
		return earlier.overtaken()
	}
	confirmed, c := p.next, o.change
	err := c.adjust(p)
	if err == nil {
		err = c.edit(p)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w (%v)", earlier.overtaken(), err)
	case len(p.differences()) == 0:
		return errInEffect
	case !equalExceptLists(confirmed, p.next) ||
		!slices.Equal(rightsChanges(&earlier.Cluster, &confirmed), rightsChanges(&now.Cluster, &p.next)):
		return earlier.overtaken()
	}
	p.advance()
	return nil
}

// equalExceptLists reports whether two configurations differ only in key rotations and in listed clients and readers.
func equalExceptLists(a, b config.Cluster) bool {
	a.Clients, a.Readers, b.Clients, b.Readers = nil, nil, nil, nil
	return reconfig.EqualExceptRotations(a, b)
}

func (o ownChange) voters(p *plan) (voters []survey.Member, err error) {
	started := p.started
	if o.change.Out != "" { // new replicas may still be started before the file is submitted
		started = func(fresh []config.Replica, _ int) int { return len(fresh) }
	}
	voters, p.absent, err = p.running.base().Voters(p.next, o.change.Absent, started)
	if err == nil && o.change.Out == "" {
		err = p.checkSetups(voters)
	}
	return voters, err
}

func (o ownChange) sign(p *plan) (err error) {
	change := p.change()
	change.Until, change.Absent = o.change.until(p.running.Now()), p.absent
	if o.change.Out != "" { // any other change is signed again instead, so that a lost attempt can never return
		change.AllowRebase(&p.running.Cluster)
	}
	if change.Series != [32]byte{} && !p.epochHasOperators() {
		change.Series = [32]byte{}
		p.warn("cannot verify that epoch %d began with the reported operators, so the next key rotation cancels this "+
			"change; check that your %s is current", p.running.Epoch, reconfig.OperatorsFile)
	}
	if p.document, err = reconfig.NewDocument(change); err != nil {
		return err
	}
	return signAll(p.document, p.signers)
}
