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
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/choice"
	"github.com/primebft/prime/internal/sys/figures"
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

// voteAnswer is a replica's valid vote, or the reason why there is none.
type voteAnswer struct {
	survey.Member
	vote reconfig.Vote
	err  error
	at   time.Time // of arrival
}

// collect returns votes that are all recent, because a vote shows only that the replica could carry out the change when
// it was cast. Replicas repeat a recent vote at once.
func (c *transition) collect() ([]reconfig.Vote, error) {
	for round := 1; ; round++ {
		all, err := c.collectOnce()
		if err != nil {
			return nil, err
		}
		var votes []reconfig.Vote
		for _, a := range all {
			votes = append(votes, a.vote)
		}
		last := all[len(all)-1]
		if last.at.Sub(all[0].at) <= membership.VoteLife {
			if err := c.checkNewcomers(); err != nil || time.Since(last.at) <= membership.VoteLife {
				return votes, err
			}
		}
		if round == voteRounds {
			return nil, c.refused(map[string][]int{"its votes come too long after the others; check its disk": {last.ID}})
		}
	}
}

// collectOnce asks the voters for their votes, and returns those in the order of arrival. It needs a quorum, including
// every voter that stays a member. A replica cannot prevent its own removal.
func (c *transition) collectOnce() (votes []voteAnswer, err error) {
	sizes, err := c.Group()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	missing := len(c.voters) - len(slices.DeleteFunc(slices.Clone(c.voters), c.stays))
	enough := func() bool { return missing == 0 && len(votes) >= sizes.Quorum() }
	refusals, crowded := map[string][]int{}, false // who, by the reason
	answers, asked := c.askVoters(ctx)
	for range asked {
		a := <-answers
		switch {
		case a.err != nil && ctx.Err() != nil && c.ctx.Err() == nil: // the outcome was certain without it
		case a.err != nil:
			refusals[a.err.Error()] = append(refusals[a.err.Error()], a.ID)
			crowded = crowded || isCrowded(a.err)
			if c.stays(a.Member) {
				time.AfterFunc(refusalGrace, cancel)
			}
		default:
			c.say("r%d voted for the change", a.ID)
			a.at = time.Now()
			if votes = append(votes, a); c.stays(a.Member) {
				missing--
			}
			if enough() {
				time.AfterFunc(survey.Timeout, cancel)
			}
		}
	}
	if enough() {
		return votes, nil
	}
	if crowded { // one of the other changes is probably about to end the epoch
		_ = c.awaitEnd(c.ctx)
	}
	return nil, c.refused(refusals)
}

// checkNewcomers has the running new replicas try the change, if the next epoch has no quorum without them.
func (c *transition) checkNewcomers() error {
	next := c.document.Change.Next
	sizes, err := next.Group()
	staying := len(slices.DeleteFunc(slices.Clone(c.voters), func(m survey.Member) bool { return !c.stays(m) }))
	if err != nil || staying >= sizes.Quorum() {
		return err
	}
	fresh := c.fresh(next)
	needed := sizes.Quorum() - staying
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
	if len(why) == 0 || started(c.ctx, able, next, needed) >= needed {
		return nil
	}
	return unavailable("the next epoch would stall: %s; nothing has changed", strings.Join(why, "; "))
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

func (c *transition) stays(m survey.Member) bool { return goesOn(m.Replica, c.document.Change.Next) }

func isCrowded(err error) bool {
	return err != nil && strings.Contains(err.Error(), reconfig.TooManyPending)
}

// askVoters starts the requests, and returns how many answers will arrive. A replica votes for only a few changes in
// an epoch, so many concurrent calls could split the votes until none can win. Therefore all ask the same replica
// first, and ask the others only if that one has room, or takes long.
func (c *transition) askVoters(ctx context.Context) (<-chan voteAnswer, int) {
	answers, proceed := make(chan voteAnswer, len(c.voters)), make(chan bool, 2)
	first := max(0, slices.IndexFunc(c.voters, c.stays))
	go func() {
		a := c.vote(ctx, c.voters[first], func() { proceed <- true })
		proceed <- !isCrowded(a.err)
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
		if err == nil && v.Replica != m.ID {
			err = fmt.Errorf("it voted as r%d", v.Replica)
		}
		if errors.Is(err, operator.ErrLater) && time.Since(begun) > limit {
			return voteAnswer{Member: m, err: fmt.Errorf("it is not ready after %s; check its disk and its application "+
				"with prime status, or repeat the command with --absent r%d", limit, m.ID)}
		}
		if !errors.Is(err, operator.ErrLater) || chans.Sleep(ctx, statePoll) != nil {
			return voteAnswer{Member: m, vote: v, err: cmp.Or(err, v.Check(c.Cluster, c.document))}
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

// refused returns the error for replicas that do not vote, by the reason. Like replicas that are down, they can be left
// out if the others are a quorum before and after the change.
func (c *transition) refused(by map[string][]int) error {
	var all []string
	var refusers []int
	for why, who := range by {
		slices.Sort(who)
		refusers = append(refusers, who...)
		all = append(all, fmt.Sprintf("%s did not vote for the change: %s",
			strings.Join(figures.Replicas(who), ", "), why))
	}
	slices.Sort(all)
	slices.Sort(refusers)
	absent := slices.Clone(refusers)
	for _, r := range c.Replicas {
		if !slices.ContainsFunc(c.voters, func(m survey.Member) bool { return m.ID == r.ID }) {
			absent = append(absent, r.ID)
		}
	}
	remedy := "repeat the command when that is fixed"
	if _, _, err := c.runningCluster.voters(c.ctx, c.document.Change.Next, absent, false); err == nil {
		remedy += ", or add --absent " + strings.Join(figures.Replicas(refusers), ",")
	}
	return unavailable("%s; nothing has changed: %s", strings.Join(all, "; "), remedy)
}
