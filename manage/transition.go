package manage

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/errkind"
)

const (
	statePoll     = 200 * time.Millisecond // between two requests for the state of a replica
	voteTimeout   = time.Minute            // for a replica to judge a change and to keep it
	decideTimeout = 30 * time.Second       // for a replica to have a decision ordered
)

// transition is a change for which the replicas vote. It has the actions of the kinds Ordinary and Signed.
type transition struct {
	*plan
	own      *Change // as the caller passed it; nil for a file that operators have signed
	question string  // of the confirmation

	voters      []survey.Member
	unfit       []int  // new replicas that checkSetups has not counted
	attempted   uint32 // the epoch of the last vote; 0 before the first
	certificate []byte
	witnesses   []survey.Member // f+1 replicas that have reported the end of that epoch
}

func (t *transition) run() (*Result, error) {
	if err := t.checkPause(); err != nil && !t.writesFile() {
		return nil, err
	}
	return t.carryOut(t.perform)
}

func (t *transition) writesFile() bool { return t.own != nil && t.own.Out != "" }

func (t *transition) perform(a change.Action) (change.Outcome, error) {
	switch a.Stage {
	case change.Surveying, change.Replanning, change.Rebasing:
		return t.survey(a)
	case change.Confirming:
		return outcomeOf(t.confirm(t.question))
	case change.Trying, change.TryingSigned:
		if t.writesFile() { // its submission has the trial
			return change.OK, nil
		}
		return outcomeOf(t.tryMigration(t.voters))
	case change.Signing:
		return t.sign()
	case change.Voting:
		return t.collect()
	case change.Deciding:
		return outcomeOf(t.decide())
	case change.Ending:
		return t.identify()
	case change.Tracing:
		return t.trace(a.Err)
	case change.Awaiting:
		return outcomeOf(t.begin())
	}
	return t.finish()
}

// sign creates and signs the document.
func (t *transition) sign() (_ change.Outcome, err error) {
	c := t.change()
	c.Until, c.Absent = change.Deadline(t.running.Now(), t.own.Valid, t.kind, t.writesFile()), t.absent
	if t.writesFile() { // any other change is signed again instead, so that a lost attempt can never return
		c.AllowRebase(&t.running.Cluster)
	}
	if c.Series != [32]byte{} && !t.epochHasOperators() {
		c.Series = [32]byte{}
		t.warn("cannot verify that epoch %d began with the reported operators, so the next key rotation cancels this "+
			"change; check that your %s is current", t.running.Epoch, reconfig.OperatorsFile)
	}
	if t.document, err = reconfig.NewDocument(c); err != nil {
		return change.Failed, err
	}
	return t.signAndWrite(t.own.Out)
}

// awaitEnd waits until f+1 replicas report that some change has been committed.
func (t *transition) awaitEnd(ctx context.Context) ([]survey.Member, error) {
	return await(ctx, t.running.Replicas, t.running.F+1, decideTimeout, baseOf(t.running).Ends)
}

// decide has replicas submit the certificate, until f+1 say that the epoch ends: the first ones may be compromised and
// keep it to themselves.
func (t *transition) decide() error {
	t.witnesses, _ = survey.First(t.ctx, t.voters, func(ctx context.Context, m survey.Member) ([]survey.Member, error) {
		var said []survey.Member
		_, err := survey.Ask(ctx, m.Replica, decideTimeout, func(o *operator.Conn, ctx context.Context) (uint64, error) {
			return o.Decide(ctx, t.certificate)
		})
		if err == nil {
			said, err = t.awaitEnd(ctx)
		}
		if err == nil || baseOf(t.running).Ended(survey.All(ctx, t.running.Cluster)) || ctx.Err() != nil {
			return said, ctx.Err()
		}
		t.say("r%d did not confirm the change: %v", m.ID, err)
		return nil, err
	})
	if len(t.witnesses) <= t.running.F {
		return fmt.Errorf("no replica confirmed the change, which may have been committed, or can be until %s; %s",
			t.until(), checkProgress)
	}
	return nil
}

// identify waits until f+1 replicas show which change ends the epoch. The replica that has confirmed the certificate
// may be faulty, and a competing change may have won.
func (t *transition) identify() (_ change.Outcome, err error) {
	fate := baseOf(t.running).Identify(t.document, t.witnesses, t.following)
	if fate == change.Untraced {
		err = t.awaitQuorum("a change", func(survey.Member) {})
		fate = t.compare()
	}
	switch fate {
	case change.Enacted:
		return change.OK, nil
	case change.Superseded:
		return change.Overtaken, nil
	}
	return change.Failed, cmp.Or(err, change.Unavailable("too few replicas show which change began epoch %d; %s",
		t.next.Epoch, checkEffect))
}

func (t *transition) compare() change.Fate { return baseOf(t.running).Compare(t.document, t.following) }

// trace finds out whether a failed attempt has succeeded after all, or has lost against another change.
func (t *transition) trace(failure error) (change.Outcome, error) {
	if errors.Is(failure, errStatesDiffer) { // the epoch cannot end
		return change.Failed, failure
	}
	var now *change.Base
	if found := t.findAgain(); found != nil {
		now = new(baseOf(found))
	}
	if outcome := baseOf(t.running).Trace(t.document, now, t.following); outcome != change.Failed {
		return outcome, nil
	}
	mayHaveEnded := now == nil || now.Epoch > t.running.Epoch // by any change
	if _, rejected := failure.(change.Rejection); rejected && mayHaveEnded {
		return change.Failed, fmt.Errorf("%w; %s", failure, checkEffect)
	}
	return change.Failed, failure
}

// hasBegun reports whether the cluster runs an epoch or a later one, after waiting for an epoch that is ending.
func (t *transition) hasBegun(epoch uint32) bool {
	now := t.findAgain()
	return now != nil && now.Epoch >= epoch
}

// begin waits until a quorum runs the next epoch, and briefly for the other voters.
func (t *transition) begin() error {
	t.step(StepCommitted, "the change is committed: epoch %d ends at its next checkpoint", t.running.Epoch)
	var arrived []survey.Member
	err := t.awaitQuorum("the change", func(m survey.Member) {
		arrived = append(arrived, m)
		t.say("r%d is running epoch %d", m.ID, m.State.Epoch)
	})
	// If the next epoch has ended too, a quorum has run it.
	if errors.Is(err, errStatesDiffer) || (err != nil && !t.hasBegun(t.next.Epoch+1)) {
		return err
	}
	// A new replica reports the epoch that it was set up for, even while it waits for that epoch.
	proven := err != nil || len(change.Staying(arrived, t.running.Cluster)) > t.running.F
	if !proven && t.compare() != change.Enacted && !t.hasBegun(t.next.Epoch) {
		return change.Unavailable("the change is committed, but too few replicas show that epoch %d has begun; %s",
			t.next.Epoch, checkProgress)
	}
	rest := replicasOf(change.Staying(t.voters, t.next))
	choice.All(t.ctx, operator.Names(rest), func([]error) bool { return true }, func(ctx context.Context, i int) error {
		_, err := await(ctx, rest[i:i+1], 1, t.timeout(epochTimeout), t.entered)
		return err
	})
	return nil
}

var errStatesDiffer = errors.New("the application states differ")

// awaitQuorum waits until a quorum runs the next epoch, and calls arrived for each of its members. subject is what
// its error calls the committed change.
func (t *transition) awaitQuorum(subject string, arrived func(survey.Member)) error {
	ctx, giveUp := context.WithCancelCause(t.ctx)
	defer giveUp(nil)
	split := map[int]bool{} // the members of the ending epoch whose votes exclude a quorum
	quorum := change.Quorum(t.next)
	said, err := await(ctx, t.next.Replicas, quorum, t.timeout(epochTimeout), func(m survey.Member) bool {
		if v := m.State.Votes; v != nil && v.Stalled && v.NoQuorum && change.Stays(m.Replica, t.running.Cluster) {
			if split[m.ID] = true; len(split) > t.running.F {
				giveUp(errkind.Mark(fmt.Errorf("%w, and %s", errStatesDiffer, node.EpochEnd(v)), ErrUnavailable))
			}
		}
		if t.entered(m) {
			arrived(m)
		}
		return t.entered(m)
	})
	if err == nil {
		return nil
	}
	if !errors.Is(err, errStatesDiffer) {
		err = fmt.Errorf("only %d replicas are running epoch %d, which needs %d: %w", len(said), t.next.Epoch, quorum, err)
	}
	return fmt.Errorf("%s is committed, but %w", subject, err)
}

// entered reports whether a replica is in the next epoch or a later one.
func (p *plan) entered(m survey.Member) bool { return m.State.Epoch >= p.next.Epoch }

// finish updates the operator's files, and waits for the outcome of a migration.
func (t *transition) finish() (_ change.Outcome, err error) {
	t.save(t.next, t.then)
	t.updateNames()
	t.final, err = t.awaitMigration(t.result(OutcomeRunning, fmt.Sprintf("epoch %d is running", t.next.Epoch),
		append(t.left(), t.remainingRights()...)...))
	if errors.Is(err, ErrMigration) { // the change is in effect, and nothing is pending
		return change.OK, err
	}
	return outcomeOf(err)
}

func replicasOf(members []survey.Member) (replicas []config.Replica) {
	for _, m := range members {
		replicas = append(replicas, m.Replica)
	}
	return replicas
}

// await asks replicas until so many say what is awaited, and returns these.
func await(ctx context.Context, replicas []config.Replica, least int, limit time.Duration,
	done func(survey.Member) bool) (said []survey.Member, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit,
		errkind.Mark(fmt.Errorf("timed out after %s", limit), context.DeadlineExceeded))
	answers := make(chan survey.Member)
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for _, r := range replicas {
		all.Go(func() {
			for {
				m := survey.Member{Replica: r}
				if m.State, m.Err = survey.Ask(ctx, r, survey.Timeout, (*operator.Conn).State); m.Err == nil {
					select {
					case answers <- m:
					case <-ctx.Done():
					}
				}
				if chans.Sleep(ctx, statePoll) != nil {
					return
				}
			}
		})
	}
	for len(said) < least {
		select {
		case m := <-answers:
			known := slices.ContainsFunc(said, func(s survey.Member) bool { return s.ID == m.ID })
			if !known && done(m) {
				said = append(said, m)
			}
		case <-ctx.Done():
			return said, context.Cause(ctx)
		}
	}
	return said, nil
}

// following returns the change that ended an epoch, or nil if no f+1 replicas of the cluster give the same answer.
func (c *call) following(cluster *config.Cluster, epoch uint32) *reconfig.Document {
	_, key, _ := ed25519.GenerateKey(nil) // never fails
	ctx, cancel := context.WithTimeout(c.ctx, survey.Timeout)
	defer cancel()
	return operator.Following(ctx, cluster, key, epoch)
}
