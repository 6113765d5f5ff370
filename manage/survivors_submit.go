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
	f := &forced{plan: p, lost: p.removes, question: "submit this change?"}
	if p.running.Epoch >= p.next.Epoch {
		if err := p.checkInEffect(); err != nil {
			return nil, err
		}
		p.kind = change.Resumed
		return p.carryOut(f.perform)
	}
	// Only the operator's own record can excuse the deadline: a Byzantine replica may claim any change.
	f.overdue = resumed && time.Now().After(p.document.Change.Until) && slices.ContainsFunc(p.running.Members, p.reached)
	if err := f.checkSubmission(file); err != nil {
		return nil, err
	}
	return p.carryOut(f.perform)
}

// forced is a change without a vote. It has the actions of the kinds Forced, ForcedFile and Resumed.
type forced struct {
	*plan
	own      *Change                  // nil for a file that operators have signed
	question string                   // of the confirmation
	lost     func(survey.Member) bool // as for checkCompeting

	remaining []*change.Survivor
	appeal    reconfig.Appeal // for their checkpoints
	chosen    reconfig.Survivors

	overdue bool            // some survivors have accepted the change, and the others can only follow its completion
	takers  []survey.Member // the survivors that have passed the last step of the submission
	behind  []string        // the operator's steps for survivors that have missed the change
}

func (f *forced) perform(a change.Action) (change.Outcome, error) {
	switch a.Stage {
	case change.Sealing:
		return f.choose(a.Late)
	case change.Confirming:
		return outcomeOf(f.confirm(f.question))
	case change.Signing:
		return f.sign()
	case change.Comparing: // a survivor may have accepted another change during the confirmation
		return outcomeOf(f.checkCompeting(f.next.Epoch, f.lost))
	case change.Offering:
		return outcomeOf(f.offerToAll())
	case change.Accepting:
		return outcomeOf(f.giveToAll())
	case change.Resuming:
		return outcomeOf(f.resume())
	case change.Awaiting:
		return outcomeOf(f.awaitSurvivors())
	case change.Completing:
		return outcomeOf(f.complete())
	}
	f.final = f.finish()
	return change.OK, nil
}

// offerToAll checks that every responding survivor would accept the change.
func (f *forced) offerToAll() error {
	f.takers = slices.DeleteFunc(slices.Clone(f.running.Members), func(m survey.Member) bool {
		return m.Err != nil || f.waitsToJoin(m)
	})
	if err := cmp.Or(f.refusals(change.Staying(f.takers, f.next), f.offer), f.checkStalled()); err != nil {
		return fmt.Errorf("%w; this command has not moved any replica to the next epoch", err)
	}
	return nil
}

// giveToAll has them accept it.
func (f *forced) giveToAll() error {
	if f.overdue { // the others follow the completion
		f.takers = slices.DeleteFunc(f.takers, func(m survey.Member) bool { return !f.reached(m) })
	}
	f.savePending()
	if err := f.refusals(f.takers, f.give); err != nil {
		return fmt.Errorf("%w; to finish the change, %s; if no survivor has accepted it, you can abandon it by "+
			"destroying the change file and %s", err, f.submitAgain(), f.pendingFile())
	}
	return nil
}

// finish updates the operator's files.
func (f *forced) finish() *Result {
	if f.kind != change.Resumed {
		f.save(f.next, f.then)
		f.updateNames()
		return f.result(OutcomeRunning, f.begun(), f.left()...)
	}
	summary := fmt.Sprintf("epoch %d is already running", f.running.Epoch)
	if f.unconfirmed {
		summary = f.begun()
	}
	if f.unconfirmed || f.running.Epoch > f.next.Epoch {
		f.refresh()
		f.updateNames()
		return f.result(OutcomeRunning, summary, f.behind...)
	}
	r := f.already(OutcomeRunning, summary)
	r.Left = append(r.Left, f.behind...)
	return r
}

// waitsToJoin reports whether a member was set up again from the next configuration, and lacks the change. It is no
// survivor: it cannot accept the change, and fetches the completion from its peers.
func (p *plan) waitsToJoin(m survey.Member) bool {
	return m.State.Config == p.next.Digest() && m.State.Executed == 0 && p.shownBy(m, p.next.Epoch) == nil
}

// askEach runs a request for all members at once, and returns the errors in the same order.
func askEach[M any](members []M, ask func(M) error) []error {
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

// awaitSurvivors waits until the survivors that need no restart have begun the next epoch.
func (f *forced) awaitSurvivors() (err error) {
	var begins []config.Replica
	ordinal := f.document.Change.Survivors.Ordinal
	for _, m := range change.Staying(f.takers, f.next) {
		if m.State.Executed > ordinal && m.State.Epoch < f.next.Epoch {
			f.say("r%d discarded the updates that it executed after ordinal %d: restart it", m.ID, ordinal)
		} else {
			begins = append(begins, m.Replica)
		}
	}
	if len(begins) == 0 {
		return fmt.Errorf("the survivors accepted the change, but start epoch %d only after a restart; restart them, "+
			"and %s", f.next.Epoch, f.submitAgain())
	}
	f.takers, err = await(f.ctx, begins, len(begins), f.timeout(epochTimeout), func(m survey.Member) bool {
		if !f.reached(m) {
			return false
		}
		f.say("r%d has started epoch %d", m.ID, m.State.Epoch)
		return true
	})
	if err != nil {
		return fmt.Errorf("the survivors accepted the change, but not all have started epoch %d: %w; to finish the "+
			"change, stop those not listed above, and %s", f.next.Epoch, err, f.submitAgain())
	}
	return nil
}

// complete gives the completion to replicas that have begun the next epoch, and then removes the saved key.
func (f *forced) complete() error {
	if f.key == nil || len(f.takers) == 0 {
		return nil
	}
	digest, completion := f.document.Digest(), f.key.Complete()
	send := func(o *operator.Conn, ctx context.Context) error { return o.Complete(ctx, digest, completion) }
	for i, err := range askEach(f.takers, func(m survey.Member) error { return f.request(m, send) }) {
		if err != nil {
			return fmt.Errorf("the change is final and cannot be abandoned, but r%d has not stored its completion: %w; %s",
				f.takers[i].ID, err, f.submitAgain())
		}
	}
	f.completed = true
	f.removePending()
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
func (f *forced) offer(m survey.Member) error {
	if f.overdue {
		return f.checkNotBeyond(m)
	}
	return f.request(m, func(o *operator.Conn, ctx context.Context) error {
		_, err := o.Offer(ctx, f.document)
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
	if missing := change.Quorum(p.next) - there; missing > 0 {
		return fmt.Sprintf("epoch %d has started, but needs %d more of its replicas before it can order updates",
			p.next.Epoch, missing)
	}
	return fmt.Sprintf("epoch %d is running", p.next.Epoch)
}
