package manage

import (
	"context"
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/errkind"
)

// resetMake resets a cluster of ephemeral replicas after too many of them have stopped.
func (c *Change) resetMake(p *plan) (*Result, error) {
	edits := len(c.Settings) + len(c.AddClients) + len(c.RemoveClients) + len(c.AddReaders) + len(c.RemoveReaders) +
		len(c.Add) + len(c.Replace) + len(c.Remove)
	if edits > 0 || c.changesOperators() || len(c.Absent) > 0 || c.From != 0 || c.Out != "" {
		return nil, errkind.Invalid(errors.New(
			"--survivors: this cluster has ephemeral replicas, so it is reset and cannot be " +
				"reconfigured at the same time; omit the other changes"))
	}
	if p.running.Reset == config.ResetAutomatic {
		return nil, errors.New(
			"this cluster resets automatically (reset = \"automatic\") once a quorum of replicas has lost " +
				"the state of its epoch; see prime status")
	}
	if p.then = p.running.Operators; p.then == nil {
		return nil, clusterdir.ErrNoOperators
	}
	roll, err := reconfig.NewRoll(p.running.Cluster, *p.then)
	if err != nil {
		return nil, err
	}
	p.kind, p.next = change.Reset, reconfig.AfterReset(p.running.Cluster)
	p.tell(roll)
	p.say("epoch %d: %s", p.running.Epoch, roll.Lacks())
	if !roll.Hopeless() {
		return nil, fmt.Errorf(
			"epoch %d may still be able to continue, so the cluster was not reset; start the replicas that are down",
			p.running.Epoch)
	}
	if c.DryRun {
		return p.result(OutcomePlanned, "nothing has changed"), nil
	}
	if err := p.maySign(); err != nil {
		return nil, err
	}
	return p.carryOut(reset{p, roll}.perform)
}

// reset has the actions of the kind Reset.
type reset struct {
	*plan
	roll *reconfig.Roll
}

func (r reset) perform(a change.Action) (change.Outcome, error) {
	switch a.Stage {
	case change.Confirming:
		return outcomeOf(r.confirm("reset the cluster and discard everything that it has ordered?"))
	case change.Signing:
		return outcomeOf(r.sign())
	case change.Consenting:
		return r.consent()
	}
	r.save(r.next, r.then)
	r.final = r.result(OutcomeRunning, fmt.Sprintf("epoch %d is running with empty state", r.next.Epoch))
	return change.OK, nil
}

func (r reset) sign() error {
	for _, s := range r.signers {
		consent, err := s.Consent(r.running.Cluster)
		if err != nil {
			return err
		}
		r.roll.Hear(consent)
	}
	return nil
}

// consent sends the signatures, and learns those of other operators. If they suffice, it waits for the next epoch.
func (r reset) consent() (change.Outcome, error) {
	responded := r.tell(r.roll)
	switch left := r.then.Quorum - len(r.roll.Notice().Consent); {
	case left <= 0: // a replica loses the signatures when it restarts, so only the next epoch is certain
		return outcomeOf(r.awaitQuorum())
	case responded == 0:
		return change.Failed, change.Unavailable("no replica confirmed that it received the approval (see above); start " +
			"the replicas, and repeat the command")
	default:
		r.final = r.result(OutcomeSigned, fmt.Sprintf("%d more operators must confirm the reset with this command", left))
		return change.Deferred, nil
	}
}

// tell tells all replicas what is known of the end of their epoch, and hears what they know. It returns how many of
// them responded.
func (p *plan) tell(roll *reconfig.Roll) (responded int) {
	type answer struct {
		notice reconfig.Notice
		err    error
	}
	c, known := p.running, roll.Notice()
	quorum := choice.AtLeast(len(c.Replicas)-c.F-c.K, func(a answer) bool { return a.err == nil })
	answers := choice.All(p.ctx, operator.Names(c.Replicas), quorum, func(ctx context.Context, i int) (a answer) {
		if a.err = c.Members[i].Err; a.err == nil {
			a.notice, a.err = survey.Ask(ctx, c.Replicas[i], survey.Timeout,
				func(o *operator.Conn, ctx context.Context) (reconfig.Notice, error) {
					return o.Reset(ctx, c.Epoch, known)
				})
		}
		return a
	})
	for i, a := range answers {
		if a.err == nil {
			roll.Hear(a.notice)
			responded++
		} else if m := c.Members[i]; m.Err == nil {
			p.say("r%d: %v", m.ID, a.err)
		}
	}
	return responded
}

// awaitQuorum waits until a quorum is in the next epoch, and checks that the reset has begun it.
func (r reset) awaitQuorum() error {
	there, err := await(r.ctx, r.next.Replicas, change.Quorum(r.next), r.timeout(epochTimeout), r.entered)
	if err != nil {
		return fmt.Errorf("the reset is authorized, but only %d replicas are in epoch %d: %w; epoch %d: %s", len(there),
			r.next.Epoch, err, r.running.Epoch, r.roll.Lacks())
	}
	const remedy = "see prime status, and repeat the command if the cluster cannot continue"
	switch baseOf(r.running).IdentifyReset(there, r.following) {
	case change.Superseded:
		return fmt.Errorf("a key rotation began epoch %d before the reset; %s", r.next.Epoch, remedy)
	case change.Untraced:
		return change.Unavailable("too few replicas show whether the reset began epoch %d; %s", r.next.Epoch, remedy)
	}
	return nil
}
