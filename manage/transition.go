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

// changeStage is how far a change has come.
type changeStage int

const (
	notDecided   changeStage = iota // nothing has changed
	beingVoted                      // replicas may have the signed change
	beingDecided                    // the decision may have been submitted
	isDecided                       // the cluster goes on by itself
)

// transition is a signed change on its way to the next epoch.
type transition struct {
	*runningCluster
	*call
	plan     *plan
	document *reconfig.Document
	voters   []survey.Member
	unfit    []int // see plan
	stage    changeStage
}

// submit has the change decided, and returns when a quorum runs the next epoch.
func (c *transition) submit(limit time.Duration) error {
	err := c.commit()
	if err != nil && c.ctx.Err() == nil && !errors.Is(err, errOvertaken) {
		switch ours, lost := c.outcome(c.ctx); {
		case lost != nil:
			return lost
		case ours: // another operator has submitted the same change
			c.stage, err = isDecided, nil
		}
	}
	if err != nil {
		return err
	}
	return c.begin(limit)
}

// commit collects the votes and has the change ordered.
func (c *transition) commit() error {
	c.stage = beingVoted
	certificate, err := c.collect()
	if err = cmp.Or(err, c.ctx.Err()); err != nil {
		return err
	}
	return c.decide(certificate)
}

// awaitEnd waits until f+1 replicas report that a change has been committed.
func (c *transition) awaitEnd(ctx context.Context) error {
	_, err := await(ctx, c.Replicas, c.F+1, decideTimeout, c.base().Ends)
	return err
}

// decide has replicas submit the decision, until f+1 say that the epoch ends: the first ones may be compromised and
// keep it to themselves.
func (c *transition) decide(payload []byte) error {
	c.stage = beingDecided
	lost, err := survey.First(c.ctx, c.voters, func(ctx context.Context, m survey.Member) (lost, err error) {
		_, err = survey.Ask(ctx, m.Replica, decideTimeout, func(o *operator.Conn, ctx context.Context) (uint64, error) {
			return o.Decide(ctx, payload)
		})
		if err == nil {
			err = c.awaitEnd(ctx)
		}
		if err == nil || ctx.Err() != nil {
			return nil, err
		}
		if ours, lost := c.outcome(ctx); ours || lost != nil || ctx.Err() != nil {
			return lost, ctx.Err()
		}
		c.say("r%d did not confirm the change: %v", m.ID, err)
		return nil, err
	})
	switch {
	case lost != nil:
		return lost
	case err == nil:
		c.stage = isDecided
		c.step(StepCommitted, "the change is committed: epoch %d ends at its next checkpoint", c.Epoch)
		return nil
	case c.ctx.Err() != nil:
		return err
	}
	return fmt.Errorf("no replica confirmed the change, which may have been committed, or can be until %s; %s",
		c.document.Change.Until.Local().Format(time.DateTime), checkProgress)
}

var errStatesDiffer = errors.New("the change is committed, but the application states differ")

// begin waits until a quorum runs the next epoch.
func (c *transition) begin(limit time.Duration) error {
	next := c.document.Change.Next
	sizes, err := next.Group()
	if err != nil {
		return err
	}
	ctx, giveUp := context.WithCancelCause(c.ctx)
	defer giveUp(nil)
	split := map[int]bool{} // the members of the ending epoch whose votes exclude a quorum
	said, err := await(ctx, next.Replicas, sizes.Quorum(), limit, func(m survey.Member) bool {
		if v := m.State.Votes; v != nil && v.Stalled && v.NoQuorum && change.Stays(m.Replica, c.Cluster) {
			if split[m.ID] = true; len(split) > c.F {
				giveUp(errkind.Mark(fmt.Errorf("%w, and %s", errStatesDiffer, node.EpochEnd(v)), ErrUnavailable))
			}
		}
		if m.State.Epoch < next.Epoch {
			return false
		}
		c.say("r%d is running epoch %d", m.ID, m.State.Epoch)
		return true
	})
	if errors.Is(err, errStatesDiffer) {
		return err
	}
	ours, lost := c.compare(c.ctx)
	if lost != nil {
		return lost
	}
	if err != nil {
		return fmt.Errorf("the change is committed, but only %d replicas are running epoch %d, which needs %d: %w",
			len(said), next.Epoch, sizes.Quorum(), err)
	}
	digest := next.Digest()
	same := slices.DeleteFunc(said, func(m survey.Member) bool {
		return m.State.Config != digest || !change.Stays(m.Replica, c.Cluster) // a new replica reports what it was set up for
	})
	if !ours && len(same) <= c.F {
		return change.Unavailable("too few replicas show which change began epoch %d; run prime change --dry-run to see whether "+
			"this one took effect", next.Epoch)
	}
	var rest []config.Replica
	for _, m := range c.voters {
		if change.Stays(m.Replica, next) {
			rest = append(rest, m.Replica)
		}
	}
	choice.All(c.ctx, operator.Names(rest), func([]error) bool { return true }, func(ctx context.Context, i int) error {
		_, err := await(ctx, rest[i:i+1], 1, limit, func(m survey.Member) bool { return m.State.Epoch >= next.Epoch })
		return err
	})
	return nil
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

// Of several changes for one epoch, only the first that is ordered takes effect. The others can fail at any step, so
// the transition asks which change has begun the next epoch, instead of interpreting the error.

// errOvertaken means that the change can no longer be committed.
var errOvertaken = errkind.Mark(errors.New("another change was committed first"), ErrConflict)

func (c *runningCluster) overtaken() error {
	return fmt.Errorf("%w and started epoch %d; this change had no effect: create this change again", errOvertaken,
		c.Epoch+1)
}

// outcome is compare for an epoch that may not have ended yet. If a change has been committed, it first waits for the
// next epoch.
func (c *transition) outcome(ctx context.Context) (ours bool, lost error) {
	if !c.base().Ended(survey.All(ctx, c.Cluster)) {
		return false, nil
	}
	// After a timeout, compare finds nothing.
	_, _ = await(ctx, c.Replicas, c.F+1, decideTimeout, func(m survey.Member) bool { return m.State.Epoch > c.Epoch })
	return c.compare(ctx)
}

// compare asks which change has begun the next epoch. ours says that it has the same result as this one, and lost is
// errOvertaken if it has another. Both are zero if no f+1 replicas give the same answer.
func (c *transition) compare(ctx context.Context) (ours bool, lost error) {
	fate := c.base().Compare(c.document, (&call{ctx: ctx}).following)
	if fate == change.Superseded {
		return false, c.overtaken()
	}
	return fate == change.Enacted, nil
}

// following returns the change that ended an epoch, or nil if no f+1 replicas of the cluster give the same answer.
func (c *call) following(cluster *config.Cluster, epoch uint32) *reconfig.Document {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, survey.Timeout)
	defer cancel()
	return operator.Following(ctx, cluster, key, epoch)
}
