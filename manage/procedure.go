package manage

import (
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/errkind"
)

// agreeTime is how long survivors have to catch up with each other.
const agreeTime = 15 * time.Second

// carryOut performs the actions that the machine of the plan's kind names, and ends the call.
func (p *plan) carryOut(perform func(change.Action) (change.Outcome, error)) (*Result, error) {
	m := change.New(change.Options{Kind: p.kind, Rebasable: p.rebasable(), Limits: change.Limits{Poll: statePoll,
		Settle: survey.Timeout, Agree: agreeTime, Epoch: p.timeout(epochTimeout)}}, p.now())
	for a, ok := m.Next(p.now()); ok; a, ok = m.Next(p.now()) {
		_ = chans.Sleep(p.ctx, a.Wait) // the action fails if the context has ended
		outcome, err := perform(a)
		if err != nil && p.ctx.Err() != nil && outcome != change.OK {
			outcome = change.Interrupted
		}
		m.Done(p.now(), outcome, err)
	}
	return p.end(m.End())
}

// outcomeOf ends an action that either succeeds or fails.
func outcomeOf(err error) (change.Outcome, error) {
	if err != nil {
		return change.Failed, err
	}
	return change.OK, nil
}

// end returns what a call may say about its change.
func (p *plan) end(e change.End) (*Result, error) {
	err := e.Err
	switch r, rejected := err.(change.Rejection); {
	case e.Interrupted && e.At != change.Finishing: // the error of that stage names the migration
		err = errkind.Mark(p.interruption(e.At), p.ctx.Err())
	case rejected && e.Stage == change.Refused:
		err = change.Unavailable("%s; nothing has changed: %s", r.Cause, r.Remedy)
	case rejected:
		err = change.Unavailable("%s; nothing has changed yet, but a faulty replica can still submit the signed change "+
			"until %s; %s", r.Cause, p.until(), r.Remedy)
	}
	if e.Stage != change.Unknown && e.Stage != change.Committed {
		return p.final, err
	}
	if p.final == nil {
		p.final = p.result(OutcomePending, "the change may still take effect")
	}
	p.final.Outcome = OutcomePending
	return p.final, errkind.Mark(err, ErrPending)
}

// errStopped is the error of an interrupt that left the cluster unchanged.
var errStopped = errors.New("interrupted before the change was committed: nothing has changed")

// checkEffect is the remedy for an unknown outcome.
const checkEffect = "repeat the command with --dry-run to see whether it took effect"

// interruption says how far the change had come when a stage was interrupted.
func (p *plan) interruption(at change.Stage) error {
	switch {
	case at.Claim() == change.Unchanged:
		return errStopped
	case p.key != nil:
		return errors.New("interrupted: survivors may have accepted the change; to finish it, " + p.submitAgain())
	case at.Claim() == change.Effective:
		return errors.New("interrupted after the change was committed: the cluster applies it automatically; " +
			"repeat the command to list the remaining steps and update your cluster.toml")
	case at == change.TryingSigned, at == change.Voting, at == change.Rebasing:
		return fmt.Errorf("interrupted during the vote: a faulty replica can still submit the signed change until %s, "+
			"unless another change is committed first; %s", p.until(), checkEffect)
	}
	return errors.New("interrupted while the change was being committed; " + checkEffect)
}

// stopped replaces an error by errStopped if the call was interrupted. It is for steps before the first signature.
func (c *call) stopped(err error) error {
	if err != nil && c.ctx.Err() != nil {
		return errkind.Mark(errStopped, c.ctx.Err())
	}
	return err
}
