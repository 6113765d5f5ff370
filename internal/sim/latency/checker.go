package latency

import (
	"fmt"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/sim/kernel"
)

// checker times every update of a correct replica until each correct replica has executed it. It also checks that no
// correct leader is replaced.
type checker struct {
	limits
	run       *run
	recovered clock.Instant // from when the replica of the outage counts as stable, whether or not it has caught up

	updates []*update // in order of acceptance
	settled int       // how many of the first ones need no more checking
	stream  []*update // in order of execution
	members []member  // by group.ID.Index
	changes []change  // the end of view 1, 2, ...
	worst   string    // describes the wait that exceeds its limit most
	mean    struct{ sum, count float64 }
}

type update struct {
	origin   group.ID
	accepted clock.Instant
	ordinal  uint64    // 0 until a correct replica has executed it
	awaited  group.Set // correct replicas that have yet to execute it
	attacked bool      // the leader was Byzantine when it was accepted
	timing   timing
}

// timing says from when an update has been timed. The highest value of any replica counts.
type timing uint8

const (
	untimed timing = iota // it was lost with the power of its origin
	fromRecovery
	fromAcceptance
)

// member is the checker's record of a correct replica.
type member struct {
	own      []*update   // by sequence number
	ordered  int         // how many of these have an ordinal
	position int         // in the stream
	executed uint64      // its last ordinal
	abstains trace.Event // the view and the ordinal up to which it does not vote, after a loss of power
}

// change is the end of a view.
type change struct {
	ended   clock.Instant // when the last stable replica installed a later view
	awaited group.Set     // correct replicas that have yet to
	term    time.Duration // that it adds to the bound
}

// firstSeq is the number of a client's first update: its clock, in microseconds.
const firstSeq = uint64(kernel.Calendar / 1000)

func newChecker(r *run) *checker {
	c := &checker{limits: newLimits(r.plan, r.epoch.Setup), run: r, members: make([]member, r.plan.group.N())}
	c.recovered = r.plan.outage.until.Add(c.recovery)
	return c
}

// stable returns the replicas that are stable from an instant until now.
func (c *checker) stable(since clock.Instant) group.Set {
	p := c.run.plan
	if p.outage.kind != noOutage && c.run.Now > p.outage.from && since < c.recovered {
		return p.correct().Without(p.outage.replica)
	}
	return p.correct()
}

// accept notes a new update, and returns its sequence number.
func (c *checker) accept(origin group.ID) uint64 {
	p, m := c.run.plan, &c.members[origin.Index()]
	u := &update{origin: origin, accepted: c.run.Now, awaited: p.correct(),
		attacked: p.byzantine.Has(p.group.Leader(uint64(len(c.changes)) + 1))}
	c.updates, m.own = append(c.updates, u), append(m.own, u)
	return firstSeq + uint64(len(m.own)-1)
}

// outstanding is the number of an origin's updates that no replica has executed.
func (c *checker) outstanding(origin group.ID) int {
	return len(c.members[origin.Index()].own) - c.members[origin.Index()].ordered
}

// executed notes an ordinal that a correct replica has executed, or whose checkpoint it has installed.
func (c *checker) executed(s *replica, d *effect.Delivery, first bool) {
	if first {
		c.extend(d)
	}
	m := &c.members[s.ID.Index()]
	m.executed = d.Ordinal
	for ; m.position < len(c.stream) && c.stream[m.position].ordinal <= d.Ordinal; m.position++ {
		if u := c.stream[m.position]; u.awaited.Has(s.ID) {
			u.awaited, u.timing = u.awaited.Without(s.ID), max(u.timing, c.check(u, s.ID))
		}
	}
}

// extend notes the first execution of an ordinal.
func (c *checker) extend(d *effect.Delivery) {
	for i, origin := range d.Origins {
		if m := &c.members[origin.Index()]; d.Updates[i].Client == kernel.ClientID(origin.Index()) {
			u := m.own[d.Updates[i].Seq-firstSeq]
			if u.awaited == 0 {
				u.awaited, c.settled = c.run.plan.correct(), 0
			}
			u.ordinal, c.stream = d.Ordinal, append(c.stream, u)
			m.ordered++
		}
	}
}

// clock returns when the clock of an update starts at a replica, and how long it may run.
func (c *checker) clock(u *update, at group.ID) (start clock.Instant, limit time.Duration) {
	start, limit = u.accepted, c.inView
	if s := c.stable(start); !s.Has(at) || !s.Has(u.origin) || s.Len() < c.run.plan.group.Quorum() {
		start = c.recovered
	}
	for _, ch := range c.changes {
		if ch.ended >= start || ch.awaited.Intersect(c.stable(c.run.Now)) != 0 {
			limit += ch.term
		}
	}
	return start, min(limit, c.most)
}

// check compares the wait of an update at a replica, up to now, with its limit.
func (c *checker) check(u *update, at group.ID) timing {
	start, limit := c.clock(u, at)
	wait, report := max(0, c.run.Now.Sub(start)), &c.run.report
	w := Waits{Longest: wait, Closest: float64(wait) / float64(limit)}
	if limit == c.inView {
		w.InView = wait
	}
	if w.Closest > report.Closest {
		c.worst = fmt.Sprintf("an update that %s accepted at %v waited at %s from %v for %v; the bound is %v", u.origin,
			rounded(u.accepted), at, rounded(start), rounded(wait), rounded(limit))
		c.run.Logf("%s", c.worst)
	}
	report.Raise(w)
	c.mean.sum, c.mean.count = c.mean.sum+w.Closest, c.mean.count+1
	if start != u.accepted {
		return fromRecovery
	}
	return fromAcceptance
}

// stopped checks the waits so far, which the outage must not excuse. A loss of power may lose the replica's own
// updates, so these are timed only if they are executed after all.
func (c *checker) stopped(id group.ID) {
	for _, u := range c.updates[c.settled:] {
		for at := range u.awaited.All() {
			c.check(u, at)
		}
		if u.origin == id && u.ordinal == 0 && c.run.plan.outage.kind == powerLoss {
			u.awaited = 0
		}
	}
}

// event notes an event at a correct replica.
func (c *checker) event(s *replica, e *trace.Event) {
	switch e.Kind {
	case trace.Abstains:
		c.members[s.ID.Index()].abstains = *e
	case trace.Jumped:
		c.run.report.Transfers++
	case trace.Blacklisted:
		c.run.Errorf("%s has blacklisted %s, although no replica equivocates", s.ID, e.Peer)
	case trace.Preinstalled, trace.Installed:
		for view := uint64(len(c.changes)) + 1; view < e.View; view++ {
			c.changes = append(c.changes, change{awaited: c.run.plan.correct(), term: c.abandoned(view)})
		}
	}
	for i := 0; e.Kind == trace.Installed && uint64(i)+1 < e.View; i++ {
		ch := &c.changes[i]
		if ch.awaited.Intersect(c.stable(c.run.Now)).Has(s.ID) {
			ch.ended = c.run.Now
		}
		ch.awaited = ch.awaited.Without(s.ID)
	}
}

// abandoned returns the term for a view that ends now. The view of a stable leader has none, and must not end.
func (c *checker) abandoned(view uint64) time.Duration {
	p, stable := c.run.plan, c.stable(c.run.Now)
	leader, voters := p.group.Leader(view), stable
	for id := range stable.All() {
		if m := &c.members[id.Index()]; m.abstains.View == view && m.abstains.Ordinal > m.executed {
			voters = voters.Without(id)
		}
	}
	switch {
	case voters != stable && voters.Len() < p.group.Quorum():
		return c.change + c.abstention
	case !stable.Has(leader) || stable.Len() < p.group.Quorum():
		return c.change
	}
	c.run.Errorf("the correct leader %s of view %d was replaced on equal, stable links", leader, view)
	return 0
}

// watch ends the run when the load has ended and every update is executed, or when the result is certain.
func (c *checker) watch() {
	r := c.run
	for c.settled < len(c.updates) && c.updates[c.settled].awaited == 0 {
		c.settled++
	}
	if c.settled < len(c.updates) {
		r.over = r.Now.Sub(max(c.updates[c.settled].accepted, c.recovered)) > c.most
	} else {
		r.over = r.Now >= clock.Instant(r.plan.length)
	}
	r.After(r.plan.small, c.watch)
}

// conclude checks the updates that still wait, and completes the report.
func (c *checker) conclude() {
	report := &c.run.report
	if v := c.run.Violation; v != nil {
		report.Violation = fmt.Sprintf("at %v, %s", rounded(v.At), v.What)
	}
	for id := range c.run.plan.correct().All() {
		report.Checkpoints += c.run.Machines[id.Index()].Stats.Checkpoints
	}
	for _, u := range c.updates {
		for at := range u.awaited.All() {
			u.timing = max(u.timing, c.check(u, at))
		}
		switch u.timing {
		case fromAcceptance:
			if report.Judged++; u.attacked {
				report.UnderAttack++
			}
		case fromRecovery:
			report.Deferred++
		}
	}
	report.Accepted, report.Views, report.VirtualS = len(c.updates), len(c.changes), time.Duration(c.run.Now).Seconds()
	if report.Closest > 1 && report.Violation != "" {
		report.Violation = c.worst + "; also, " + report.Violation
	} else if report.Closest > 1 {
		report.Violation = c.worst
	}
}
