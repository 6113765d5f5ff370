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
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/ops/survey"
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
)

var errUnread = errors.New(operator.CannotRead)

// voteAnswer is a replica's vote, or the reason why there is none.
type voteAnswer struct {
	survey.Member
	vote reconfig.Vote
	err  error
}

// isCrowded reports whether the replica has refused because it has voted for too many other changes.
func (a voteAnswer) isCrowded() bool {
	return a.err != nil && strings.Contains(a.err.Error(), reconfig.TooManyPending)
}

// collect has a round of votes, and keeps the certificate. Replicas repeat a recent vote at once.
func (t *transition) collect() (change.Outcome, error) {
	t.attempted = t.running.Epoch
	ballot := t.countVotes()
	if outcome, err := ballot.Judge(t.now(), t.started); outcome != change.OK {
		return outcome, err
	}
	if err := t.checkNewcomers(); err != nil {
		return change.Failed, err
	}
	outcome, err := ballot.Judge(t.now(), t.started) // the votes may have aged
	if outcome != change.OK {
		return outcome, err
	}
	t.certificate, err = ballot.Certificate()
	return outcomeOf(cmp.Or(err, t.ctx.Err()))
}

// countVotes asks the voters for their votes.
func (t *transition) countVotes() *change.Ballot {
	ctx, cancel := context.WithCancel(t.ctx)
	defer cancel()
	ballot := change.NewBallot(baseOf(t.running), t.document, t.voters)
	// If a replica has voted for too many changes, one of them is probably about to end the epoch.
	epochEnds := sync.OnceValue(func() bool {
		_, err := t.awaitEnd(t.ctx)
		return err == nil
	})
	answers, asked := t.askVoters(ctx, epochEnds)
	crowded := false
	for range asked {
		a := <-answers
		if a.err != nil && ctx.Err() != nil { // the outcome was certain without it
			continue
		}
		crowded = crowded || a.isCrowded()
		if ballot.Add(t.now(), a.ID, a.vote, a.err) {
			t.say("r%d voted for the change", a.ID)
		}
		if ballot.Enough() {
			time.AfterFunc(survey.Timeout, cancel)
		} else if ballot.Lost() {
			time.AfterFunc(refusalGrace, cancel)
		}
	}
	if !ballot.Enough() && crowded {
		epochEnds()
	}
	return ballot
}

// checkNewcomers has the running new replicas try the change, if the next epoch has no quorum without them.
func (t *transition) checkNewcomers() error {
	fresh, needed := t.fresh(), change.Needed(t.next, t.voters)
	if needed == 0 {
		return nil
	}
	enough := choice.AtLeast(needed, func(err error) bool { return err == nil })
	reports := survey.Some(t.ctx, replicasOf(t.voters), len(t.voters))
	verdicts := choice.All(t.ctx, operator.Names(fresh), enough, func(ctx context.Context, i int) error {
		reaches := func(m survey.Member) bool {
			return !slices.Contains(m.State.Unreached, operator.Digest(fresh[i].PublicKey))
		}
		switch {
		case slices.Contains(t.unfit, fresh[i].ID):
			return errors.New("it was set up for another change or application")
		case len(slices.DeleteFunc(slices.Clone(reports), reaches)) > t.running.F:
			return errors.New("its peers cannot reach it; start it, or correct its node.toml or the firewall")
		}
		err := t.tryNewcomer(ctx, fresh[i])
		// Another party may have requested that trial early, before the voters let the new replica read.
		if errors.Is(err, errUnread) && chans.Sleep(ctx, operator.RereadPause+time.Second) == nil {
			err = t.tryNewcomer(ctx, fresh[i])
		}
		if errors.Is(err, errUnread) {
			t.say("r%d could not read the state ahead, so its application has not been tried", fresh[i].ID)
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
	if len(why) == 0 || t.started(able, needed) >= needed {
		return nil
	}
	return change.Rejection{Cause: "the next epoch would stall: " + strings.Join(why, "; "), Remedy: change.Repeat}
}

// tryNewcomer waits for the trial of a new replica. One that cannot judge the change passes.
func (t *transition) tryNewcomer(ctx context.Context, r config.Replica) error {
	_, answered, err := t.requestVote(ctx, r, func(error) {
		t.say("r%d is new, and first restores a copy of the state", r.ID)
	})
	switch {
	case errors.Is(err, operator.ErrLater):
		return fmt.Errorf("it has not restored the state within %s; check its application, or raise --timeout",
			t.patience())
	case err != nil && strings.Contains(err.Error(), operator.CannotRead):
		return errUnread
	case err != nil && answered && !strings.Contains(err.Error(), operator.CannotJoin):
		return nil
	}
	return err
}

// askVoters starts the requests, and returns how many answers will arrive. A replica votes for only a few changes in
// an epoch, so many concurrent calls could split the votes until none can win. Therefore all ask the same replica
// first, and ask the others only if that one has room or takes long, or if no other change ends the epoch.
func (t *transition) askVoters(ctx context.Context, epochEnds func() bool) (<-chan voteAnswer, int) {
	answers, proceed := make(chan voteAnswer, len(t.voters)), make(chan bool, 2)
	first := max(0, slices.IndexFunc(t.voters, func(m survey.Member) bool { return !t.removes(m) }))
	go func() {
		a := t.vote(ctx, t.voters[first], func() { proceed <- true })
		proceed <- !a.isCrowded()
		answers <- a
	}()
	select {
	case ok := <-proceed:
		if !ok && epochEnds() {
			return answers, 1
		}
	case <-time.After(survey.Timeout):
	}
	for i, m := range t.voters {
		if i != first {
			go func() { answers <- t.vote(ctx, m, func() {}) }()
		}
	}
	return answers, len(t.voters)
}

// vote returns a replica's vote. It calls postponed once if the replica is not ready.
func (t *transition) vote(ctx context.Context, m survey.Member, postponed func()) voteAnswer {
	if err := t.tryClientAddress(ctx, m.Replica); err != nil {
		return voteAnswer{Member: m, err: err}
	}
	v, _, err := t.requestVote(ctx, m.Replica, func(why error) {
		t.say("r%d: %v; if this lasts, check its disk and its application, or interrupt the command and repeat it "+
			"with --absent r%[1]d", m.ID, why)
		postponed()
	})
	if errors.Is(err, operator.ErrLater) {
		err = fmt.Errorf("it is not ready after %s; check its disk and its application with prime status, or repeat the "+
			"command with --absent r%d", t.patience(), m.ID)
	}
	return voteAnswer{m, v, err}
}

// requestVote repeats the request while the replica postpones it, and returns operator.ErrLater if that lasts too long.
func (t *transition) requestVote(ctx context.Context, r config.Replica,
	postponed func(why error)) (v reconfig.Vote, answered bool, err error) {
	for begun, first := time.Now(), true; ; first = false {
		v, answered, err = askReplica(ctx, r, (*operator.Conn).Vote, t.document)
		if !errors.Is(err, operator.ErrLater) || time.Since(begun) > t.patience() {
			return v, answered, err
		}
		if err := chans.Sleep(ctx, statePoll); err != nil {
			return v, false, err
		}
		if first {
			postponed(err)
		}
	}
}

// askReplica sends one request. answered says that an error is the replica's own, and not that of the connection.
func askReplica[A, T any](ctx context.Context, r config.Replica,
	send func(*operator.Conn, context.Context, A) (T, error), request A) (answer T, answered bool, err error) {
	answer, err = survey.Ask(ctx, r, voteTimeout, func(o *operator.Conn, ctx context.Context) (T, error) {
		defer func() { answered = !o.Broken() }()
		return send(o, ctx, request)
	})
	return answer, answered, err
}

// patience is how long a replica may take for a trial.
func (c *call) patience() time.Duration { return max(postponeTimeout, c.options.Timeout) }

// tryClientAddress has a replica open its new client port, and connects to it as a client would. Behind a forwarded
// port, the command learns nothing about the clients' network.
func (t *transition) tryClientAddress(ctx context.Context, r config.Replica) error {
	moved, _ := t.next.Replica(placeOf(r, t.next))
	at := moved.ClientAddress
	if at == "" || address.Same(at) == address.Same(r.ClientAddress) ||
		address.Same(at) == address.Same(r.PeerAddress) || // until the epoch ends, that port admits only replicas
		addressbook.From(ctx).Current(r.PublicKey, r.ClientAddress) != r.ClientAddress {
		return nil
	}
	_, err := survey.Ask(ctx, r, voteTimeout, func(o *operator.Conn, ctx context.Context) (bool, error) {
		if _, err := o.Prepare(ctx, t.document); err != nil {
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
