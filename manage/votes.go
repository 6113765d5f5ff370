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

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/figures"
)

// postponeTimeout is how long a replica may postpone its vote. A correct one writes its state for at most ten minutes.
const postponeTimeout = 11 * time.Minute

// voteAnswer is a replica's valid vote, or the reason why there is none.
type voteAnswer struct {
	survey.Member
	vote reconfig.Vote
	err  error
}

// collect asks the voters for their votes. It needs a quorum, including every voter that stays a member. A replica
// cannot prevent its own removal.
func (c *transition) collect() (votes []reconfig.Vote, err error) {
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
		if a.err != nil {
			refusals[a.err.Error()] = append(refusals[a.err.Error()], a.ID)
			crowded = crowded || isCrowded(a.err)
			continue
		}
		c.say("r%d voted for the change", a.ID)
		if votes = append(votes, a.vote); c.stays(a.Member) {
			missing--
		}
		if enough() {
			time.AfterFunc(survey.Timeout, cancel)
		}
	}
	if enough() {
		return votes, nil
	}
	if crowded { // one of the other changes is probably about to end the epoch
		_ = c.awaitEnd(ctx)
	}
	return nil, refused(refusals)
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
			return voteAnswer{m, v, cmp.Or(err, v.Check(c.Cluster, c.document))}
		}
		once.Do(func() {
			c.say("r%d: %v; if this lasts, check its disk and its application, or interrupt the command and repeat it "+
				"with --absent r%[1]d", m.ID, err)
			postponed()
		})
	}
}

// refused is that replicas do not vote, by the reason.
func refused(by map[string][]int) error {
	var all []string
	for why, who := range by {
		slices.Sort(who)
		all = append(all, fmt.Sprintf("%s did not vote for the change: %s",
			strings.Join(figures.Replicas(who), ", "), why))
	}
	slices.Sort(all)
	return unavailable("%s", strings.Join(all, "; "))
}
