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

// judge times every update of a correct replica until each correct replica has executed it. It also checks that the
// replicas agree, and that no correct leader is replaced.
type judge struct {
	limits
	run       *run
	recovered clock.Instant // from when the replica of the outage counts as stable, whether or not it has caught up

	updates []*update  // in order of acceptance
	settled int        // how many of the first ones need no more checking
	stream  []*update  // in order of execution
	chain   [][32]byte // the application's state after each ordinal
	members []member   // by group.ID.Index
	changes []change   // the end of view 1, 2, ...
	worst   string     // describes the wait that exceeds its limit most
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

// member is the judge's record of a correct replica.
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

func newJudge(r *run) *judge {
	j := &judge{limits: newLimits(r.plan, r.setup), run: r, members: make([]member, r.plan.group.N())}
	j.recovered = r.plan.outage.until.Add(j.recovery)
	return j
}

// stable returns the replicas that are stable from an instant until now.
func (j *judge) stable(since clock.Instant) group.Set {
	p := j.run.plan
	if p.outage.kind != noOutage && j.run.now > p.outage.from && since < j.recovered {
		return p.correct().Without(p.outage.replica)
	}
	return p.correct()
}

// accept notes a new update, and returns its sequence number.
func (j *judge) accept(origin group.ID) uint64 {
	p, m := j.run.plan, &j.members[origin.Index()]
	u := &update{origin: origin, accepted: j.run.now, awaited: p.correct(),
		attacked: p.byzantine.Has(p.group.Leader(uint64(len(j.changes)) + 1))}
	j.updates, m.own = append(j.updates, u), append(m.own, u)
	return firstSeq + uint64(len(m.own)-1)
}

// outstanding is the number of an origin's updates that no replica has executed.
func (j *judge) outstanding(origin group.ID) int {
	return len(j.members[origin.Index()].own) - j.members[origin.Index()].ordered
}

// executed notes an ordinal that a correct replica has executed, or whose checkpoint it has installed.
func (j *judge) executed(s *replica, d *effect.Delivery) {
	if d.Ordinal > uint64(len(j.chain)) {
		j.extend(s, d)
	}
	if j.chain[d.Ordinal-1] != s.state.Chain {
		j.run.abort("%s disagrees with other replicas about ordinal %d", s.id, d.Ordinal)
	}
	m := &j.members[s.id.Index()]
	m.executed = d.Ordinal
	for ; m.position < len(j.stream) && j.stream[m.position].ordinal <= d.Ordinal; m.position++ {
		if u := j.stream[m.position]; u.awaited.Has(s.id) {
			u.awaited, u.timing = u.awaited.Without(s.id), max(u.timing, j.check(u, s.id))
		}
	}
}

// extend notes the first execution of an ordinal.
func (j *judge) extend(s *replica, d *effect.Delivery) {
	j.chain = append(j.chain, s.state.Chain)
	for i, origin := range d.Origins {
		if m := &j.members[origin.Index()]; d.Updates[i].Client == kernel.ClientID(origin.Index()) {
			u := m.own[d.Updates[i].Seq-firstSeq]
			if u.ordinal != 0 {
				j.run.abort("an update of %s is executed in ordinals %d and %d", origin, u.ordinal, d.Ordinal)
			}
			if u.awaited == 0 {
				u.awaited, j.settled = j.run.plan.correct(), 0
			}
			u.ordinal, j.stream = d.Ordinal, append(j.stream, u)
			m.ordered++
		}
	}
}

// clock returns when the clock of an update starts at a replica, and how long it may run.
func (j *judge) clock(u *update, at group.ID) (start clock.Instant, limit time.Duration) {
	start, limit = u.accepted, j.inView
	if s := j.stable(start); !s.Has(at) || !s.Has(u.origin) || s.Len() < j.run.plan.group.Quorum() {
		start = j.recovered
	}
	for _, c := range j.changes {
		if c.ended >= start || c.awaited.Intersect(j.stable(j.run.now)) != 0 {
			limit += c.term
		}
	}
	return start, min(limit, j.most)
}

// check compares the wait of an update at a replica, up to now, with its limit.
func (j *judge) check(u *update, at group.ID) timing {
	start, limit := j.clock(u, at)
	wait, report := max(0, j.run.now.Sub(start)), &j.run.report
	w := Waits{Longest: wait, Closest: float64(wait) / float64(limit)}
	if limit == j.inView {
		w.InView = wait
	}
	if w.Closest > report.Closest {
		j.worst = fmt.Sprintf("an update that %s accepted at %v waited at %s from %v for %v; the bound is %v", u.origin,
			rounded(u.accepted), at, rounded(start), rounded(wait), rounded(limit))
		j.run.note("%s", j.worst)
	}
	report.Raise(w)
	j.mean.sum, j.mean.count = j.mean.sum+w.Closest, j.mean.count+1
	if start != u.accepted {
		return fromRecovery
	}
	return fromAcceptance
}

// stopped checks the waits so far, which the outage must not excuse. A loss of power may lose the replica's own
// updates, so these are timed only if they are executed after all.
func (j *judge) stopped(id group.ID) {
	for _, u := range j.updates[j.settled:] {
		for at := range u.awaited.All() {
			j.check(u, at)
		}
		if u.origin == id && u.ordinal == 0 && j.run.plan.outage.kind == powerLoss {
			u.awaited = 0
		}
	}
}

// event notes an event at a correct replica.
func (j *judge) event(s *replica, e *trace.Event) {
	switch e.Kind {
	case trace.Abstains:
		j.members[s.id.Index()].abstains = *e
	case trace.Jumped:
		j.run.report.Transfers++
	case trace.Blacklisted:
		j.run.fail("%s has blacklisted %s, although no replica equivocates", s.id, e.Peer)
	case trace.Preinstalled, trace.Installed:
		for view := uint64(len(j.changes)) + 1; view < e.View; view++ {
			j.changes = append(j.changes, change{awaited: j.run.plan.correct(), term: j.abandoned(view)})
		}
	}
	for i := 0; e.Kind == trace.Installed && uint64(i)+1 < e.View; i++ {
		c := &j.changes[i]
		if c.awaited.Intersect(j.stable(j.run.now)).Has(s.id) {
			c.ended = j.run.now
		}
		c.awaited = c.awaited.Without(s.id)
	}
}

// abandoned returns the term for a view that ends now. The view of a stable leader has none, and must not end.
func (j *judge) abandoned(view uint64) time.Duration {
	p, stable := j.run.plan, j.stable(j.run.now)
	leader, voters := p.group.Leader(view), stable
	for id := range stable.All() {
		if m := &j.members[id.Index()]; m.abstains.View == view && m.abstains.Ordinal > m.executed {
			voters = voters.Without(id)
		}
	}
	switch {
	case voters != stable && voters.Len() < p.group.Quorum():
		return j.change + j.abstention
	case !stable.Has(leader) || stable.Len() < p.group.Quorum():
		return j.change
	}
	j.run.fail("the correct leader %s of view %d was replaced on equal, stable links", leader, view)
	return 0
}

// watch ends the run when the load has ended and every update is executed, or when the result is certain.
func (j *judge) watch() {
	r := j.run
	for j.settled < len(j.updates) && j.updates[j.settled].awaited == 0 {
		j.settled++
	}
	if j.settled < len(j.updates) {
		r.over = r.over || r.now.Sub(max(j.updates[j.settled].accepted, j.recovered)) > j.most
	} else {
		r.over = r.over || r.now >= clock.Instant(r.plan.length)
	}
	r.at(r.now.Add(r.plan.small), j.watch)
}

// conclude checks the updates that still wait, and completes the report.
func (j *judge) conclude() {
	report := &j.run.report
	for _, u := range j.updates {
		for at := range u.awaited.All() {
			u.timing = max(u.timing, j.check(u, at))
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
	report.Accepted, report.Views, report.VirtualS = len(j.updates), len(j.changes), time.Duration(j.run.now).Seconds()
	if report.Closest > 1 && report.Violation != "" {
		report.Violation = j.worst + "; also, " + report.Violation
	} else if report.Closest > 1 {
		report.Violation = j.worst
	}
}
