package main

import (
	"bytes"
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
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
)

const (
	voteTimeout   = time.Minute      // for a replica to judge a change and to keep it
	decideTimeout = 30 * time.Second // for a replica to have a decision ordered
	graceTime     = 3 * time.Second  // for the last ones to begin the next epoch when a quorum has
)

// changeStage is how far a change has come.
type changeStage int

const (
	notDecided   changeStage = iota // nothing has changed
	beingDecided                    // the decision may have been submitted
	isDecided                       // the cluster goes on by itself
)

// transition is a signed change on its way to the next epoch.
type transition struct {
	*runningCluster
	g        *globals
	document *reconfig.Document
	voters   []member
	stage    changeStage
}

func (c *transition) say(format string, args ...any) { fmt.Fprintf(c.g.err, format+"\n", args...) }

// submit has the change decided, and returns when a quorum runs the next epoch.
func (c *transition) submit(limit time.Duration) error {
	err := c.commit()
	if err != nil && c.g.ctx.Err() == nil && !errors.Is(err, errOvertaken) {
		switch ours, lost := c.outcome(); {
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
	votes, err := c.collect()
	if err = cmp.Or(err, c.g.ctx.Err()); err != nil {
		return err
	}
	decision, err := reconfig.NewDecision(c.Cluster, c.document, votes)
	if err != nil {
		return err
	}
	return c.decide(decision.Payload())
}

// collect asks the voters for their votes, and needs all of them.
func (c *transition) collect() (votes []reconfig.Vote, err error) {
	type answer struct {
		replica int
		vote    reconfig.Vote
		err     error
	}
	answers := make(chan answer, len(c.voters))
	for _, m := range c.voters {
		go func() {
			v, err := c.vote(m)
			if err == nil && v.Replica != m.ID {
				err = fmt.Errorf("it voted as r%d", v.Replica)
			}
			answers <- answer{m.ID, v, cmp.Or(err, v.Check(c.Cluster, c.document))}
		}()
	}
	refusals := map[string][]int{} // who, by the reason
	for range c.voters {
		a := <-answers
		if a.err != nil {
			refusals[a.err.Error()] = append(refusals[a.err.Error()], a.replica)
			continue
		}
		c.say("r%d voted for the change", a.replica)
		votes = append(votes, a.vote)
	}
	if len(refusals) > 0 {
		return nil, refused(refusals)
	}
	return votes, nil
}

// vote asks a replica for its vote, until it is ready to vote.
func (c *transition) vote(m member) (v reconfig.Vote, err error) {
	for said := false; ; said = true {
		v, err = ask(c.g.ctx, m.Replica, voteTimeout, func(o *operator.Conn, ctx context.Context) (reconfig.Vote, error) {
			return o.Vote(ctx, c.document)
		})
		if !errors.Is(err, operator.ErrLater) || pause(c.g.ctx, statePoll) != nil {
			return v, err
		}
		if !said {
			c.say("r%d: %v", m.ID, err)
		}
	}
}

// refused is that replicas do not vote, by the reason.
func refused(by map[string][]int) error {
	var all []string
	for why, who := range by {
		slices.Sort(who)
		verb := "did not vote"
		if len(who) == 1 {
			verb = "did not vote"
		}
		all = append(all, fmt.Sprintf("%s %s for the change: %s", strings.Join(names(who), ", "), verb, why))
	}
	slices.Sort(all)
	return errors.New(strings.Join(all, "; "))
}

// decide has one replica after the other submit the decision, until f+1 say that the epoch ends: the first ones may be
// compromised and keep it to themselves.
func (c *transition) decide(payload []byte) error {
	sizes, err := c.Group()
	if err != nil {
		return err
	}
	c.stage = beingDecided
	for _, m := range c.voters {
		_, err = ask(c.g.ctx, m.Replica, decideTimeout, func(o *operator.Conn, ctx context.Context) (uint64, error) {
			return o.Decide(ctx, payload)
		})
		if err == nil {
			_, err = c.await(c.Replicas, sizes.OneCorrect(), decideTimeout, func(m member) bool {
				return m.state.Ending > 0 || m.state.Epoch > c.Epoch
			})
		}
		switch {
		case err == nil:
			c.stage = isDecided
			c.say("the change is committed: epoch %d ends at its next checkpoint", c.Epoch)
			return nil
		case c.g.ctx.Err() != nil:
			return err
		}
		if _, lost := c.outcome(); lost != nil {
			return lost
		}
		c.say("r%d failed to commit the change: %v", m.ID, err)
	}
	return fmt.Errorf("no replica committed the change; check with prime status that the cluster is making progress; "+
		"the change may still be committed until %s", c.document.Change.Until.Local().Format(time.DateTime))
}

// begin waits until a quorum runs the next epoch.
func (c *transition) begin(limit time.Duration) error {
	next := c.document.Change.Next
	sizes, err := next.Group()
	if err != nil {
		return err
	}
	said, err := c.await(next.Replicas, sizes.Quorum(), limit, func(m member) bool {
		if m.state.Epoch < next.Epoch {
			return false
		}
		c.say("r%d is running epoch %d", m.ID, m.state.Epoch)
		return true
	})
	if _, lost := c.compare(); lost != nil {
		return lost
	}
	if err != nil {
		return fmt.Errorf("the change is committed, but only %d replicas are running epoch %d, which needs %d: %w",
			len(said), next.Epoch, sizes.Quorum(), err)
	}
	digest := next.Digest()
	others := slices.DeleteFunc(said, func(m member) bool {
		return m.state.Config == digest || m.state.Epoch > next.Epoch
	})
	if len(others) >= sizes.OneCorrect() {
		return c.overtaken()
	}
	var rest []config.Replica
	for _, m := range c.voters {
		if goesOn(m.Replica, next) {
			rest = append(rest, m.Replica)
		}
	}
	_, _ = c.await(rest, len(rest), graceTime, func(m member) bool { return m.state.Epoch >= next.Epoch })
	return nil
}

// await asks replicas until so many say what is awaited, and returns these.
func (c *transition) await(replicas []config.Replica, least int, limit time.Duration,
	done func(member) bool) (said []member, err error) {
	ctx, cancel := context.WithTimeoutCause(c.g.ctx, limit, fmt.Errorf("timed out after %s", limit))
	answers := make(chan member)
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	for _, r := range replicas {
		all.Go(func() {
			for {
				m := member{Replica: r}
				if m.state, m.err = ask(ctx, r, askTimeout, (*operator.Conn).State); m.err == nil {
					select {
					case answers <- m:
					case <-ctx.Done():
					}
				}
				if pause(ctx, statePoll) != nil {
					return
				}
			}
		})
	}
	for len(said) < least {
		select {
		case m := <-answers:
			known := slices.ContainsFunc(said, func(s member) bool { return s.ID == m.ID })
			if !known && done(m) {
				said = append(said, m)
			}
		case <-ctx.Done():
			return said, context.Cause(ctx)
		}
	}
	return said, nil
}

// left is what people still have to do or to know when the next epoch runs, if what they know is their copy of
// cluster.toml as it was when the command began. file is the copy now.
func (p *plan) left(file string) []string {
	next := p.next
	todo := []string{}
	for _, m := range survey(p.g.ctx, next.Replicas) {
		was := placeOf(m.Replica, p.known)
		there := m.err == nil && m.state.Epoch >= next.Epoch
		if was > 0 && was != m.ID {
			todo = append(todo, fmt.Sprintf("r%d is now r%d", was, m.ID))
		}
		switch {
		case there:
		case was > 0:
			todo = append(todo, fmt.Sprintf("r%d has not reached the new epoch yet; it catches up automatically", m.ID))
		default:
			todo = append(todo, fmt.Sprintf("r%d is new: copy %s and the %s next to it to the new machine, and run prime join "+
				"--running there, which prints the start command", m.ID, file, reconfig.OperatorsFile))
		}
	}
	for _, r := range p.known.Replicas {
		if placeOf(r, next) == 0 {
			todo = append(todo, p.stopRemoved(r)...)
		}
	}
	return append(todo, p.etcdRollback()...)
}

// stopRemoved tells the operator to stop a removed replica. If the next epoch uses its address, the process there may
// be the replacement, so the advice is given only if the removed replica still answers with its own key.
func (p *plan) stopRemoved(r config.Replica) []string {
	at := address.Same(r.PeerAddress)
	if !slices.ContainsFunc(p.next.Replicas, func(n config.Replica) bool { return address.Same(n.PeerAddress) == at }) {
		return []string{fmt.Sprintf("r%d at %s was removed: stop it", r.ID, r.PeerAddress)}
	}
	if survey(p.g.ctx, []config.Replica{r})[0].err != nil {
		return nil
	}
	return []string{fmt.Sprintf("the previous r%d still runs at %s: stop it before you start its replacement there",
		r.ID, r.PeerAddress)}
}

// placeOf is the id that a replica of one epoch has in another; 0 if it is not there. It may have a new session key.
func placeOf(r config.Replica, other config.Cluster) int {
	for _, o := range other.Replicas {
		if bytes.Equal(o.Permanent(), r.Permanent()) {
			return o.ID
		}
	}
	return 0
}
