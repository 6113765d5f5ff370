package epochs

import (
	"errors"
	"math"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/ops/change"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/kernel"
)

// command is one run of prime change. As in package manage, a change.Machine names each action, and the judges of
// package change evaluate the replicas' answers. An action takes one or more events, and the command can be killed
// before each of them.
type command struct {
	sim     *simulation
	kind    change.Kind
	base    *epoch // the running epoch, as far as the command knows
	next    *epoch // that of its change; nil until a forced change is signed
	repeat  func() // the operators' reaction to any end but Done
	machine *change.Machine
	turn    int      // events of the current action so far
	sent    []*epoch // the changes that it has sent to replicas

	named, absent []int // with --absent, and in the last survey
	voters        []change.Member
	ballot        *change.Ballot
	forced        forced
	roll          *reconfig.Roll // of a reset
}

// The limits of package manage, scaled to the length of a run.
const (
	commandPoll     = 40 * time.Millisecond
	commandSettle   = 200 * time.Millisecond
	commandPatience = 2 * time.Second // for one action
)

// The results of an event that does not end its action.
const (
	proceeding change.Outcome = math.MaxUint8 - iota // with the next replica
	waiting                                          // for commandPoll
)

var errNoAnswer = errors.New("no answer")

// launch runs the command.
func (c *command) launch() {
	rebasable := c.kind == change.Signed && c.next.document.Change.Series != [32]byte{}
	c.machine = change.New(change.Options{Kind: c.kind, Rebasable: rebasable, Limits: change.Limits{Poll: commandPoll,
		Settle: commandSettle, Agree: commandSettle, Epoch: commandPatience}}, c.sim.Now)
	c.nextAction()
}

func (c *command) nextAction() {
	if a, ok := c.machine.Next(c.sim.Now); ok {
		c.turn = 0
		c.step(a, a.Wait, c.sim.Now.Add(commandPatience))
		return
	}
	end := c.machine.End()
	c.sim.Logf("a command for epoch %d ends as %s while %s: %v", c.base.Cluster.Epoch+1, end.Stage, end.At, end.Err)
	if c.sim.checker.checkClaim(c, end.Stage); end.Stage != change.Done {
		c.sim.After(kernel.Span(c.sim.operators.rng, 0, commandPoll), c.repeat)
	}
}

// step schedules the next event of an action.
func (c *command) step(a change.Action, wait time.Duration, deadline clock.Instant) {
	c.sim.checker.checkClaim(c, a.Stage)
	c.sim.After(wait+kernel.Span(c.sim.operators.rng, 0, 2*c.sim.plan.net.LatencyMax), func() {
		o, err := change.Interrupted, errors.New("it was killed")
		if !c.sim.strikes(40) {
			o, err = c.perform(a)
		}
		c.turn++
		switch {
		case o == proceeding:
			c.step(a, 0, deadline)
			return
		case o == waiting && c.sim.Now < deadline:
			c.step(a, commandPoll, deadline)
			return
		case o == waiting:
			o, err = change.Failed, errors.New("timed out")
		}
		c.machine.Done(c.sim.Now, o, err)
		c.nextAction()
	})
}

func (c *command) perform(a change.Action) (change.Outcome, error) {
	switch c.kind {
	case change.Ordinary, change.Signed:
		return c.performOrdinary(a)
	case change.Reset:
		return c.performReset(a)
	}
	return c.performForced(a)
}

// strikes reports whether a fault hits a command or a trial, as it does one in n times during the fault phase.
func (s *simulation) strikes(n int) bool { return s.FaultPhase() && s.operators.rng.IntN(n) == 0 }

// until returns the result of an event of an action that waits for a condition.
func until(done bool) (change.Outcome, error) {
	if done {
		return change.OK, nil
	}
	return waiting, nil
}

// request sends a question about an epoch to a replica. A Byzantine one gives some true reports, so that it is asked to
// vote.
func (c *command) request(e *epoch, to config.Replica, q membership.Request) (a membership.Answer) {
	m, ok := c.sim.owner(to.PublicKey), false
	q.To.Key = string(to.PublicKey)
	switch {
	case m.replica == nil || c.sim.strikes(50):
	case m.Byzantine() && q.Topic == membership.AskReport && c.sim.operators.rng.IntN(4) > 0:
		return membership.Answer{Report: m.replica.report()}
	default:
		a, ok = m.answer(&replica{epoch: e}, &q)
	}
	if !ok {
		a.Err = errNoAnswer
	}
	return a
}

// describe returns an epoch without its members' reports.
func (c *command) describe(e *epoch) change.Base {
	return change.Base{Cluster: &e.Cluster, Operators: new(c.sim.operators.public())}
}

// survey returns an epoch with its members' reports.
func (c *command) survey(e *epoch) change.Base {
	b := c.describe(e)
	for _, r := range e.Cluster.Replicas {
		a := c.request(e, r, membership.Request{Topic: membership.AskReport})
		m := change.Member{Replica: r, Err: a.Err}
		if a.Err == nil {
			m.State = *a.Report
		}
		b.Members = append(b.Members, m)
	}
	return b
}

// find returns the newest epoch that f+1 members report. If there is none since the base, it returns that and nil.
func (c *command) find() (*epoch, *change.Base) {
	for e := c.sim.newest; e != c.base.before; e = e.before {
		b, digest := c.survey(e), e.Cluster.Digest()
		if count(b.Members, func(m change.Member) bool { return m.State.Config == digest }) > b.F {
			return e, &b
		}
	}
	return c.base, nil
}

// hasQuorum reports whether a quorum of the surveyed members has reached the epoch after the base.
func (c *command) hasQuorum(b change.Base) bool {
	reached := func(m change.Member) bool { return m.State.Epoch > c.base.Cluster.Epoch }
	return count(b.Members, reached) >= change.Quorum(*b.Cluster)
}
