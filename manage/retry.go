package manage

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/errkind"
)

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

// survey finds the voters. Except on its first call, it first looks for a later epoch and moves the plan there.
func (t *transition) survey(a change.Action) (change.Outcome, error) {
	again, replans := change.Again, a.Stage != change.Surveying
	if replans || a.Wait > 0 {
		switch now := t.findAgain(); {
		case now == nil:
		case now.Digest() == t.running.Digest():
			t.running.Members = now.Members // the digest does not cover the operators
		case now.Epoch > t.running.Epoch:
			if outcome, err := t.moveTo(now); outcome != change.OK {
				return outcome, err
			}
			again = change.Moved
		}
	}
	switch lagging := t.running.Epoch == t.attempted; { // while changes follow, replicas may not agree on an epoch
	case lagging && t.rebasable(): // a key rotation would not have ended the change
		return change.Unsettled, change.Unavailable("epoch %d has ended without the change, and too few replicas respond; "+
			"repeat the command", t.attempted)
	case lagging:
		return change.Unsettled, overtaken(t.running)
	case a.Late:
		return change.Failed, change.Unavailable("key rotations or other changes kept coming first for %s; repeat the "+
			"command", t.timeout(epochTimeout))
	case again != change.Moved && (replans || baseOf(t.running).Unsettled()):
		again = change.Unsettled
	}
	err := t.findVoters()
	if errors.Is(err, ErrUnavailable) {
		return again, err
	}
	if err == nil && replans && t.review != accepted {
		err = t.confirm(t.question)
	}
	return outcomeOf(err)
}

// findVoters sets the replicas that must vote, and for the call's own change those that are absent.
func (t *transition) findVoters() (err error) {
	base := baseOf(t.running)
	switch {
	case t.writesFile(): // new replicas may still be started before the file is submitted
		all := func(fresh []config.Replica, _ int) int { return len(fresh) }
		t.voters, t.absent, err = base.Voters(t.next, t.own.Absent, all)
		return err
	case t.own != nil:
		t.voters, t.absent, err = base.Voters(t.next, t.own.Absent, t.started)
	default:
		t.voters, _, err = base.Voters(t.next, t.absent, t.started)
	}
	if err != nil {
		return err
	}
	return t.checkSetups()
}

// findAgain returns the running cluster without reporting it, or nil. It waits for the end of an epoch that is ending.
func (p *plan) findAgain() *survey.Running {
	quiet := &plan{call: &call{ctx: p.ctx, options: Cluster{Timeout: p.options.Timeout}}}
	err := quiet.findFrom(p.running.Cluster, p.running.Operators)
	if err != nil || quiet.running.ID != p.running.ID || quiet.running.Operators == nil {
		return nil
	}
	return quiet.running
}

// moveTo makes a later epoch the base of the plan, unless the change would have another meaning there.
func (t *transition) moveTo(now *survey.Running) (change.Outcome, error) {
	earlier, replan := t.running, t.replanOwn
	if t.own == nil {
		replan = t.replanFile
	}
	t.running = now
	outcome, err := replan(earlier)
	switch outcome {
	case change.InEffect:
		t.next, t.then = now.Cluster, now.Operators
	case change.OK:
		t.say("epoch %d has begun in the meantime; the change still applies", now.Epoch)
	default:
		return outcome, err
	}
	t.compareAgain(earlier)
	return outcome, nil
}

// overtaken is the error for a change that can no longer be committed in this epoch.
func overtaken(c *survey.Running) error {
	return errkind.Mark(fmt.Errorf("another change was committed first and started epoch %d; this change had no effect: "+
		"create this change again", c.Epoch+1), ErrConflict)
}

// replanFile adapts a change that operators have signed already. It survives only key rotations, from rules 8 on.
func (t *transition) replanFile(earlier *survey.Running) (change.Outcome, error) {
	switch t.fate() {
	case change.Undecided:
		return outcomeOf(t.rebase())
	case change.Superseded:
		return change.Overtaken, overtaken(earlier)
	case change.Untraced:
		return outcomeOf(change.Unavailable("too few replicas show which change ended epoch %d; repeat the command",
			earlier.Epoch))
	}
	return change.InEffect, nil
}

// rebasable reports whether the change is signed, and survives key rotations.
func (p *plan) rebasable() bool { return p.document != nil && p.document.Change.Series != [32]byte{} }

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

// replanOwn adapts a change that the call can sign. Under any rules, it is planned again after key rotations and edits
// of other keys' rights, provided that it still has the effect that the operator has seen.
func (t *transition) replanOwn(earlier *survey.Running) (change.Outcome, error) {
	now := t.running
	if planned := t.change(); change.LeadsTo(&planned, &now.Cluster, now.Operators) {
		return change.InEffect, nil
	}
	if !equalExceptLists(earlier.Cluster, now.Cluster) || !change.SameOperators(earlier.Operators, now.Operators) ||
		now.Survivors != [32]byte{} {
		return change.Overtaken, overtaken(earlier)
	}
	confirmed, c := t.next, *t.own
	err := c.adjust(t.plan)
	if err == nil {
		err = c.edit(t.plan)
	}
	switch {
	case err != nil:
		return change.Overtaken, fmt.Errorf("%w (%v)", overtaken(earlier), err)
	case len(t.differences()) == 0:
		return change.InEffect, nil
	case !equalExceptLists(confirmed, t.next) ||
		!slices.Equal(rightsChanges(&earlier.Cluster, &confirmed), rightsChanges(&now.Cluster, &t.next)):
		return change.Overtaken, overtaken(earlier)
	}
	t.advance()
	return change.OK, nil
}

// equalExceptLists reports whether two configurations differ only in key rotations and in listed clients and readers.
func equalExceptLists(a, b config.Cluster) bool {
	a.Clients, a.Readers, b.Clients, b.Readers = nil, nil, nil, nil
	return reconfig.EqualExceptRotations(a, b)
}
