package manage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
)

// findLeft takes the operator's copy of the configuration for what runs, because too few replicas are left to say so
// alike. Those that say something else are as good as lost.
func (p *plan) findLeft(known config.Cluster, operators *reconfig.Operators) error {
	c := p.running
	if c == nil || c.Digest() != known.Digest() {
		return errors.New("the surviving replicas are in a later epoch; update cluster.toml " + reconfig.SeeTrustedFiles)
	}
	var reported []*reconfig.Operators
	for i := range c.Members {
		m := &c.Members[i]
		switch {
		case m.Err != nil:
		case m.State.Config == known.Digest() || p.document != nil && m.State.Config == p.next.Digest():
			if operators == nil && m.State.Operators != nil {
				reported = append(reported, m.State.Operators)
			}
		default:
			m.Err = errOtherEpoch(m.State)
		}
	}
	for _, o := range reported { // too few are left to outvote a Byzantine replica
		if operators = reported[0]; !change.SameOperators(o, operators) {
			return errors.New("the surviving replicas report different operators; " + reconfig.TrustedFilesRemedy)
		}
	}
	p.unconfirmed = true
	if c.Operators = operators; operators == nil {
		return clusterdir.ErrNoOperators
	}
	return nil
}

// survives reports whether the plan is for a cluster that cannot decide anything.
func (p *plan) survives() bool { return p.kind != change.Ordinary && p.kind != change.Signed }

// submitForced is Submit for a forced reconfiguration.
func (p *plan) submitForced(file string) (*Result, error) {
	resumed, err := p.loadPending()
	if err != nil {
		return nil, err
	}
	if p.running.Epoch >= p.next.Epoch {
		return p.repeatForced()
	}
	// Only the operator's own record can excuse the deadline: a Byzantine replica may claim any change.
	p.overdue = resumed && time.Now().After(p.document.Change.Until) && slices.ContainsFunc(p.running.Members, p.reached)
	if err := p.checkSubmission(file); err != nil {
		return nil, err
	}
	if err := p.confirm("submit this change?"); err != nil {
		return nil, err
	}
	return p.submitSurvivors(p.removes)
}

// submitSurvivors offers the signed change to all survivors, has them accept it, and completes it once they have begun
// the next epoch. lost is as for checkCompeting.
func (p *plan) submitSurvivors(lost func(survey.Member) bool) (*Result, error) {
	// A survivor may have accepted another change during the confirmation.
	if err := p.checkCompeting(p.next.Epoch, lost); err != nil {
		return nil, err
	}
	responding := slices.DeleteFunc(slices.Clone(p.running.Members), func(m survey.Member) bool {
		return m.Err != nil || p.waitsToJoin(m)
	})
	if err := cmp.Or(p.refusals(change.Staying(responding, p.next), p.offer), p.checkStalled()); err != nil {
		return p.pending(change.Deciding, fmt.Errorf("%w; this command has not moved any replica to the next epoch", err))
	}
	if p.overdue { // the others follow the completion
		responding = slices.DeleteFunc(responding, func(m survey.Member) bool { return !p.reached(m) })
	}
	p.savePending()
	if err := p.refusals(responding, p.give); err != nil {
		return p.pending(change.Deciding, fmt.Errorf("%w; to finish the change, %s; if no survivor has accepted it, you can "+
			"abandon it by destroying the change file and %s", err, p.submitAgain(), p.pendingFile()))
	}
	started, err := p.awaitSurvivors(change.Staying(responding, p.next))
	if err == nil {
		err = p.complete(started)
	}
	if err != nil {
		return p.pending(change.Awaiting, err)
	}
	p.save(p.next, p.then)
	p.updateNames()
	return p.result(OutcomeRunning, p.begun(), p.left(p.file)...), nil
}

// waitsToJoin reports whether a member was set up again from the next configuration, and lacks the change. It is no
// survivor: it cannot accept the change, and fetches the completion from its peers.
func (p *plan) waitsToJoin(m survey.Member) bool {
	return m.State.Config == p.next.Digest() && m.State.Executed == 0 && p.shownBy(m, p.next.Epoch) == nil
}

// askEach runs a request for all members at once, and returns the errors in the same order.
func askEach(members []survey.Member, ask func(survey.Member) error) []error {
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, m := range members {
		all.Go(func() { errs[i] = ask(m) })
	}
	all.Wait()
	return errs
}

// refusals is askEach with one error, to which replicas that the change removes do not contribute.
func (p *plan) refusals(members []survey.Member, ask func(survey.Member) error) error {
	var refused []string
	for i, err := range askEach(members, ask) {
		if m := members[i]; err != nil && p.removes(m) {
			p.warn("r%d, which the change removes, did not accept it: %v", m.ID, err)
		} else if err != nil {
			refused = append(refused, fmt.Sprintf("r%d: %v", m.ID, err))
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return fmt.Errorf("not all survivors accepted the change: %s", strings.Join(refused, "; "))
}

// awaitSurvivors waits until the survivors that need no restart have begun the next epoch, and returns those.
func (p *plan) awaitSurvivors(accepted []survey.Member) ([]survey.Member, error) {
	var begins []config.Replica
	ordinal := p.document.Change.Survivors.Ordinal
	for _, m := range accepted {
		if m.State.Executed > ordinal && m.State.Epoch < p.next.Epoch {
			p.say("r%d discarded the updates that it executed after ordinal %d: restart it", m.ID, ordinal)
		} else {
			begins = append(begins, m.Replica)
		}
	}
	if len(begins) == 0 {
		return nil, fmt.Errorf("the survivors accepted the change, but start epoch %d only after a restart; restart them, "+
			"and %s", p.next.Epoch, p.submitAgain())
	}
	started, err := await(p.ctx, begins, len(begins), p.timeout(epochTimeout), func(m survey.Member) bool {
		if !p.reached(m) {
			return false
		}
		p.say("r%d has started epoch %d", m.ID, m.State.Epoch)
		return true
	})
	if err != nil {
		return nil, fmt.Errorf("the survivors accepted the change, but not all have started epoch %d: %w; to finish the "+
			"change, stop those not listed above, and %s", p.next.Epoch, err, p.submitAgain())
	}
	return started, nil
}

// complete gives the completion to replicas that have begun the next epoch, and then removes the saved key.
func (p *plan) complete(started []survey.Member) error {
	if p.key == nil {
		return nil
	}
	change, completion := p.document.Digest(), p.key.Complete()
	send := func(o *operator.Conn, ctx context.Context) error { return o.Complete(ctx, change, completion) }
	for i, err := range askEach(started, func(m survey.Member) error { return p.request(m, send) }) {
		if err != nil {
			return fmt.Errorf("the change is final and cannot be abandoned, but r%d has not stored its completion: %w; %s",
				started[i].ID, err, p.submitAgain())
		}
	}
	p.completed = true
	p.removePending()
	return nil
}

// submitAgain tells the operator how to repeat the submission, with or without a file from Change.Out.
func (p *plan) submitAgain() string {
	return fmt.Sprintf("run prime change submit with the same --dir, and with the change file or a survivor's "+
		"epochs/%d.json", p.next.Epoch)
}

// excluded is why survivors cannot begin an epoch by this change any more. It must not send the change: a replica that
// is still in the previous epoch would accept it and leave the cluster's history.
func (p *plan) excluded() error {
	epoch, ours := p.next.Epoch, p.document.Digest()
	if begun := p.following(&p.running.Cluster, epoch-1); begun != nil && begun.Digest() != ours {
		theirs := begun.Digest()
		return fmt.Errorf("another change has already begun epoch %d (%x), so this one (%x) cannot", epoch, theirs[:8],
			ours[:8])
	}
	return fmt.Errorf("epoch %d has already started", epoch)
}

// request sends a request to a survivor, and repeats it while that replays its log.
func (p *plan) request(m survey.Member, send func(*operator.Conn, context.Context) error) error {
	_, err := survey.Ask(p.ctx, m.Replica, voteTimeout, func(o *operator.Conn, ctx context.Context) (struct{}, error) {
		for {
			if err := send(o, ctx); !errors.Is(err, operator.ErrLater) || chans.Sleep(ctx, statePoll) != nil {
				return struct{}{}, err
			}
		}
	})
	return err
}

// offer returns why a survivor would refuse the change.
func (p *plan) offer(m survey.Member) error {
	if p.overdue {
		return p.checkNotBeyond(m)
	}
	return p.request(m, func(o *operator.Conn, ctx context.Context) error {
		_, err := o.Offer(ctx, p.document)
		return err
	})
}

// give has a survivor accept the change.
func (p *plan) give(m survey.Member) error {
	return p.request(m, func(o *operator.Conn, ctx context.Context) error {
		return o.Force(ctx, p.document, p.key, m.PublicKey)
	})
}

// reached reports whether a replica runs the configuration that the change results in, or a later one.
func (p *plan) reached(m survey.Member) bool {
	return m.State.Config == p.next.Digest() || m.State.Epoch > p.next.Epoch
}

// begun says whether the next epoch orders already.
func (p *plan) begun() string {
	there := 0
	for _, m := range survey.All(p.ctx, p.next) {
		if m.Err == nil && p.reached(m) {
			there++
		}
	}
	sizes, err := p.next.Group()
	if missing := sizes.Quorum() - there; err == nil && missing > 0 {
		return fmt.Sprintf("epoch %d has started, but needs %d more of its replicas before it can order updates",
			p.next.Epoch, missing)
	}
	return fmt.Sprintf("epoch %d is running", p.next.Epoch)
}
