package manage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
)

const (
	// postponeTimeout is how long a replica may postpone its vote. A correct one tries a change for at most ten minutes.
	postponeTimeout = 11 * time.Minute
	// refusalGrace is how long the other replicas may take to give their reasons after one has refused.
	refusalGrace = 2 * survey.Timeout
	// voteRounds is how often the votes are collected before the slowest replica counts as refusing.
	voteRounds = 3
)

var errUnread = errors.New(operator.CannotRead)

// voteAnswer is a replica's vote, or the reason why there is none.
type voteAnswer struct {
	survey.Member
	vote reconfig.Vote
	err  error
}

// collect returns the certificate. Replicas repeat a recent vote at once.
func (c *transition) collect() ([]byte, error) {
	for round, now := 1, clock.NewReal().Now; ; round++ {
		ballot := c.collectOnce(now)
		outcome, err := ballot.Judge(now(), c.plan.started)
		if outcome == change.OK {
			if err := c.checkNewcomers(); err != nil {
				return nil, err
			}
			outcome, err = ballot.Judge(now(), c.plan.started)
		}
		if outcome == change.OK {
			return ballot.Certificate()
		}
		if outcome == change.Failed || round == voteRounds {
			return nil, err
		}
	}
}

// collectOnce asks the voters for their votes.
func (c *transition) collectOnce(now func() clock.Instant) *change.Ballot {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	ballot := change.NewBallot(c.base(), c.document, c.voters)
	answers, asked := c.askVoters(ctx)
	for range asked {
		a := <-answers
		if a.err != nil && ctx.Err() != nil { // the outcome was certain without it
			continue
		}
		if ballot.Add(now(), a.ID, a.vote, a.err) {
			c.say("r%d voted for the change", a.ID)
		}
		if ballot.Enough() {
			time.AfterFunc(survey.Timeout, cancel)
		} else if ballot.Lost() {
			time.AfterFunc(refusalGrace, cancel)
		}
	}
	if !ballot.Enough() && ballot.Crowded() { // one of the other changes is probably about to end the epoch
		_ = c.awaitEnd(c.ctx)
	}
	return ballot
}

// checkNewcomers has the running new replicas try the change, if the next epoch has no quorum without them.
func (c *transition) checkNewcomers() error {
	next := c.document.Change.Next
	fresh, needed := c.plan.fresh(), change.Needed(next, c.voters)
	if needed == 0 {
		return nil
	}
	enough := choice.AtLeast(needed, func(err error) bool { return err == nil })
	var asked []config.Replica
	for _, m := range c.voters {
		asked = append(asked, m.Replica)
	}
	reports := survey.Some(c.ctx, asked, len(asked))
	verdicts := choice.All(c.ctx, operator.Names(fresh), enough, func(ctx context.Context, i int) error {
		reaches := func(m survey.Member) bool {
			return !slices.Contains(m.State.Unreached, operator.Digest(fresh[i].PublicKey))
		}
		switch {
		case slices.Contains(c.unfit, fresh[i].ID):
			return errors.New("it was set up for another change or application")
		case len(slices.DeleteFunc(slices.Clone(reports), reaches)) > c.F:
			return errors.New("its peers cannot reach it; start it, or correct its node.toml or the firewall")
		}
		err := c.tryNewcomer(ctx, fresh[i])
		// Another party may have requested that trial early, before the voters let the new replica read.
		if errors.Is(err, errUnread) && chans.Sleep(ctx, operator.RereadPause+time.Second) == nil {
			err = c.tryNewcomer(ctx, fresh[i])
		}
		if errors.Is(err, errUnread) {
			c.say("r%d could not read the state ahead, so its application has not been tried", fresh[i].ID)
			return nil
		}
		return err
	})
	var able []config.Replica
	var why []string
	for i, r := range fresh {
		if err := verdicts[i]; err != nil {
			why = append(why, fmt.Sprintf("r%d: %v", r.ID, err))
		} else {
			able = append(able, r)
		}
	}
	if len(why) == 0 || c.plan.started(able, needed) >= needed {
		return nil
	}
	return change.Unavailable("the next epoch would stall: %s; nothing has changed", strings.Join(why, "; "))
}

// tryNewcomer waits for the trial of a new replica. One that cannot judge the change passes.
func (c *transition) tryNewcomer(ctx context.Context, r config.Replica) error {
	limit := max(postponeTimeout, c.options.Timeout)
	for begun, told := time.Now(), false; ; told = true {
		_, err := survey.Ask(ctx, r, voteTimeout, func(o *operator.Conn, ctx context.Context) (reconfig.Vote, error) {
			v, err := o.Vote(ctx, c.document)
			if err != nil && strings.Contains(err.Error(), operator.CannotRead) {
				err = errUnread
			} else if err != nil && !o.Broken() && !errors.Is(err, operator.ErrLater) &&
				!strings.Contains(err.Error(), operator.CannotJoin) {
				err = nil
			}
			return v, err
		})
		if !errors.Is(err, operator.ErrLater) || chans.Sleep(ctx, statePoll) != nil {
			return err
		}
		if time.Since(begun) > limit {
			return fmt.Errorf("it has not restored the state within %s; check its application, or raise --timeout", limit)
		}
		if !told {
			c.say("r%d is new, and first restores a copy of the state", r.ID)
		}
	}
}

// askVoters starts the requests, and returns how many answers will arrive. A replica votes for only a few changes in
// an epoch, so many concurrent calls could split the votes until none can win. Therefore all ask the same replica
// first, and ask the others only if that one has room, or takes long.
func (c *transition) askVoters(ctx context.Context) (<-chan voteAnswer, int) {
	answers, proceed := make(chan voteAnswer, len(c.voters)), make(chan bool, 2)
	first := max(0, slices.IndexFunc(c.voters, func(m survey.Member) bool { return !c.plan.removes(m) }))
	go func() {
		a := c.vote(ctx, c.voters[first], func() { proceed <- true })
		proceed <- !change.IsCrowded(a.err)
		answers <- a
	}()
	select {
	case ok := <-proceed:
		if !ok {
			return answers, 1
		}
	case <-time.After(survey.Timeout):
	}
	for i, m := range c.voters {
		if i != first {
			go func() { answers <- c.vote(ctx, m, func() {}) }()
		}
	}
	return answers, len(c.voters)
}

// vote asks a replica for its vote, until it is ready to vote. It calls postponed once if the replica is not.
func (c *transition) vote(ctx context.Context, m survey.Member, postponed func()) voteAnswer {
	if err := c.tryClientAddress(ctx, m.Replica); err != nil {
		return voteAnswer{Member: m, err: err}
	}
	var once sync.Once
	limit, begun := max(postponeTimeout, c.options.Timeout), time.Now()
	for {
		v, err := survey.Ask(ctx, m.Replica, voteTimeout,
			func(o *operator.Conn, ctx context.Context) (reconfig.Vote, error) { return o.Vote(ctx, c.document) })
		if errors.Is(err, operator.ErrLater) && time.Since(begun) > limit {
			return voteAnswer{Member: m, err: fmt.Errorf("it is not ready after %s; check its disk and its application "+
				"with prime status, or repeat the command with --absent r%d", limit, m.ID)}
		}
		if !errors.Is(err, operator.ErrLater) || chans.Sleep(ctx, statePoll) != nil {
			return voteAnswer{Member: m, vote: v, err: err}
		}
		once.Do(func() {
			c.say("r%d: %v; if this lasts, check its disk and its application, or interrupt the command and repeat it "+
				"with --absent r%[1]d", m.ID, err)
			postponed()
		})
	}
}

// tryClientAddress has a replica open its new client port, and connects to it as a client would. Behind a forwarded
// port, the command learns nothing about the clients' network.
func (c *transition) tryClientAddress(ctx context.Context, r config.Replica) error {
	next := c.document.Change.Next
	moved, _ := next.Replica(placeOf(r, next))
	at := moved.ClientAddress
	if at == "" || address.Same(at) == address.Same(r.ClientAddress) ||
		address.Same(at) == address.Same(r.PeerAddress) || // until the epoch ends, that port admits only replicas
		addressbook.From(ctx).Current(r.PublicKey, r.ClientAddress) != r.ClientAddress {
		return nil
	}
	_, err := survey.Ask(ctx, r, voteTimeout, func(o *operator.Conn, ctx context.Context) (bool, error) {
		if _, err := o.Prepare(ctx, c.document); err != nil {
			return false, err
		}
		_, err := survey.Ask(addressbook.With(ctx, nil), moved, survey.Timeout,
			func(*operator.Conn, context.Context) (bool, error) { return true, nil })
		if err != nil {
			err = fmt.Errorf("this command cannot reach its new client address, %s: %w; correct the address or the "+
				"firewall, or run the command in the clients' network", at, err)
		}
		return false, err
	})
	return err
}
