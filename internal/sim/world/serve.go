package world

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// servePlan is what happens in the quiet phase of a world, while every update is held to the bound: load at all live replicas,
// and troubles that the bound has to survive. Times are thousandths of the phase.
type servePlan struct {
	rounds int // how long it lasts, in bounds under a correct leader
	load   []offering
	crash  []blow  // somebody stops for ever, if k still allows
	freeze []frost // the staller stands still
	// staller is the replica that may stand still; 0 if there is none. It counts as one of the f+k that do not answer.
	staller group.ID
	latent  bool // attackers behave until the quiet phase begins
	starve  bool // in the end the leader stops and all others get hardly any time of their processors
}

// offering is updates that a client submits at one replica.
type offering struct {
	at    int
	to    group.ID
	count int
}

// blow stops the leader, or whoever leads so many views later.
type blow struct {
	at    int
	ahead uint64
}

// frost is a standstill: as long as the staller may discount at most, and for some leaders.
type frost struct {
	at      int
	share   int  // of what may be discounted, or of four times a leader's limit, in thousandths
	leading bool // even if it leads; then it is replaced
}

// drawServing makes the quiet phase.
func drawServing(rng *rand.Rand, p *plan) {
	s := &p.serve
	s.rounds = kernel.Choose(rng, 2, 4, 8)
	total := kernel.Choose(rng, 10, 20, 40, 80)
	if p.group.N() > 9 {
		s.rounds, total = 2, 12
	}
	for range total {
		s.load = append(s.load, offering{rng.IntN(1000), group.FromIndex(rng.IntN(p.group.N())),
			1 + rng.IntN(kernel.Choose(rng, 1, 1, 3))})
	}
	if !p.judged || p.quiet {
		return
	}
	for range rng.IntN(4) {
		s.crash = append(s.crash, blow{rng.IntN(900), uint64(rng.IntN(3))})
	}
	if rng.IntN(2) == 0 {
		s.staller = group.FromIndex(rng.IntN(p.group.N()))
		for range 1 + rng.IntN(2) {
			s.freeze = append(s.freeze, frost{rng.IntN(900), 1 + rng.IntN(1000), rng.IntN(2) == 0})
		}
	}
	if s.latent = rng.IntN(2) == 0; s.latent {
		drawRow(rng, p)
	}
	if rng.IntN(4) == 0 {
		s.starve = true
		for i := range p.replicas {
			p.replicas[i].timing.Suspect.MaxStall = p.starvable()
		}
	}
}

// drawRow lets attackers lead one after the other, and often misuse that.
func drawRow(rng *rand.Rand, p *plan) {
	at := rng.IntN(p.group.N())
	for i := range p.replicas {
		if len(p.replicas[i].attacks) == 0 {
			continue
		}
		if rng.IntN(3) > 0 {
			p.replicas[i].attacks = driver.DrawAttacks(rng, true)
		}
		for len(p.replicas[at].attacks) > 0 && at != i {
			at = (at + 1) % p.group.N()
		}
		p.replicas[i], p.replicas[at] = p.replicas[at], p.replicas[i]
	}
}

// watch is an update that is held to the bound.
type watch struct {
	key       check.UpdateKey
	origin    group.ID
	submitted clock.Instant
	since     clock.Instant // from when it counts: submitted, and its origin has room for it; Never while that is not known
	remaining group.Set     // who has to execute it
	judged    bool          // its execution at some replica was checked against the bound
}

// change is a change of views after the storm.
type change struct {
	view        uint64
	from, until clock.Instant // from the first correct replica that moves to the view until all have installed it, or a later one
}

// held is the state of the quiet phase: what is held to the bound.
type held struct {
	watched          map[check.UpdateKey]*watch
	waiting          []*watch // those not executed everywhere
	changes          []change
	from             clock.Instant              // when the world had converged; 0 before
	until            clock.Instant              // when the load ends
	convicted        map[group.ID]clock.Instant // when the last correct replica learnt that one is proven faulty
	frozen           []pause                    // of the staller, in the quiet phase
	first            uint64                     // the highest view when the storm was over
	view             uint64                     // from which on changes count
	count            int                        // updates that were held to the bound
	accepted, judged int                        // see sim.Report
	slowest          time.Duration
	allowed          time.Duration // what the slowest, by ratio, was allowed to take
	closest          [4]float64    // by kind, and of a change of views itself
	ratio            float64       // the highest of taken to allowed
	replaced         int           // view changes since from
}

// submitWatched submits updates that are held to the bound, if the replica lives. Those of attackers are not: what they hide from
// others is in the same ordinals.
func (w *world) submitWatched(n *node, count int) {
	if n.crashed != clock.Never {
		return
	}
	s := &w.calm.held
	updates := make([]wire.Update, count)
	for i := range updates {
		w.calm.nextSeq = max(w.calm.nextSeq+1, w.freshSeq())
		updates[i] = wire.Update{Client: kernel.ClientID(probeClient), Seq: w.calm.nextSeq, Payload: []byte("probe")}
	}
	w.signUpdates(updates)
	if !n.correct() {
		w.submit(n, updates)
		return
	}
	live := w.liveSet()
	for i := range updates {
		k := check.UpdateKey{Client: updates[i].Client, Seq: updates[i].Seq}
		s.watched[k] = &watch{key: k, origin: n.ID, submitted: w.now, since: clock.Never, remaining: live}
		s.waiting = append(s.waiting, s.watched[k])
	}
	w.calm.until = w.now.Add(convergeRounds * w.plan.round())
	w.submit(n, updates)
}

// introducing notes that a correct replica introduces a request: its updates count from when there was room for it.
func (w *world) introducing(n *node, m *wire.PreorderRequest) {
	s := &w.calm.held
	if len(s.waiting) == 0 {
		return
	}
	for i := range m.Updates {
		h := s.watched[check.UpdateKey{Client: m.Updates[i].Client, Seq: m.Updates[i].Seq}]
		if h == nil || h.origin != n.ID || h.since != clock.Never {
			continue
		}
		h.since = max(h.submitted, min(w.now, w.capacity(n, m.Seq))) // a full request waits for no other
		t := w.terms()
		if late := w.now.Sub(h.since); w.bounded() && late > t.Request && !w.unsteady(n.ID, h.since, w.now) {
			w.fail("%s introduces an update %v after it had capacity; the limit is %v", n.ID, late, t.Request)
		}
	}
}

// executing notes that a correct replica executes an ordinal, and holds its updates to the bound.
func (w *world) executing(n *node, d *effect.Delivery) {
	s := &w.calm.held
	if len(s.waiting) == 0 {
		return
	}
	note := func(k check.UpdateKey) {
		if h := s.watched[k]; h != nil && h.remaining.Has(n.ID) {
			if w.hold(h, n.ID) && !h.judged {
				h.judged = true
				s.judged++
			}
			h.remaining = h.remaining.Without(n.ID)
		}
	}
	for i := range d.Updates {
		note(check.UpdateKey{Client: d.Updates[i].Client, Seq: d.Updates[i].Seq})
	}
	for i := range d.Dropped {
		note(check.UpdateKey{Client: d.Dropped[i].Client, Seq: d.Dropped[i].Seq})
	}
}

// hold compares how long an update took until now, at one replica, with what it may take. It reports whether
// the bound applies.
func (w *world) hold(h *watch, at group.ID) bool {
	if !w.bounded() || h.since == clock.Never || w.unsteady(h.origin, h.since, w.now) || w.unsteady(at, h.since, w.now) {
		return false
	}
	s := &w.calm.held
	took := w.now.Sub(h.since)
	allowed, kind := w.allowed(h.since)
	if ratio := float64(took) / float64(allowed); ratio > s.ratio {
		s.ratio, s.slowest, s.allowed = ratio, took, allowed
	}
	s.closest[kind] = max(s.closest[kind], float64(took)/float64(allowed))
	if took > allowed {
		w.fail("an update of %s takes %v until %s executes it; the bound is %v: "+
			"correct leader: %v, view changes: %d; %s",
			h.origin, took, at, allowed, w.fair(h.since), w.overlapping(h.since), w.terms())
	}
	return true
}

// allowed is how long an update may take that counts since then and is executed now: the bound, and for each change of views on
// its way the bound on that.
func (w *world) allowed(since clock.Instant) (time.Duration, kind) {
	t, n := w.terms(), w.overlapping(since)
	// A replica that blacklists another shows the leader again, without that one's rows, what it had shown with them.
	var again time.Duration
	for _, at := range w.calm.held.convicted {
		if at >= since {
			again += t.Blacklist
		}
	}
	switch {
	case n > 0:
		return t.Across(n) + again, acrossViews
	case w.fair(since):
		return t.CorrectLeader, fairly
	}
	return t.View + again, suffered
}

// fair reports whether the leader has been correct and running since then.
func (w *world) fair(since clock.Instant) bool {
	leader := w.leader()
	return w.sane(leader) && !w.unsteady(leader, since, w.now)
}

// kind is under which circumstances an update is executed: the place of its ratio in Report.Closest.
type kind uint8

const (
	fairly      kind = iota // under a correct leader
	suffered                // under another that keeps its place
	acrossViews             // while views change
)

// overlapping is how many changes of views there were between since and now.
func (w *world) overlapping(since clock.Instant) (n int) {
	for i := range w.calm.held.changes {
		if w.calm.held.changes[i].until >= since {
			n++
		}
	}
	return n
}

// bounded reports whether updates are held to the bound in this world.
func (w *world) bounded() bool {
	return !w.plan.hides() && !w.plan.uneven && w.plan.sound() && w.calm.held.from != 0
}

// unsteady reports whether a replica stood still in a time, or had not yet caught up with what it missed.
func (w *world) unsteady(id group.ID, from, until clock.Instant) bool {
	if id != w.plan.serve.staller {
		return false
	}
	overlaps := func(f pause) bool { return f.from <= until && from <= f.until.Add(w.plan.round()) }
	return slices.ContainsFunc(w.calm.held.frozen, overlaps)
}

// overdue finds updates that take too long and have not been executed yet, and drops those that nobody waits for any more.
func (w *world) overdue() {
	s := &w.calm.held
	kept, live := s.waiting[:0], w.liveSet()
	for _, h := range s.waiting {
		n := w.nodes[h.origin.Index()]
		h.remaining = h.remaining.Intersect(live)
		refused := !n.accepted[h.key] || w.history.crowded[updateOf{n.ID, h.key}]
		if !n.live() || h.remaining == 0 || refused && !w.history.settled[h.key] && n.status().Lanes != nil {
			if n.live() && h.remaining == 0 && w.bounded() && h.since != clock.Never {
				s.count++
			}
			if refused && !w.history.settled[h.key] { // a Byzantine replica may introduce it again at any time
				delete(s.watched, h.key)
			}
			continue
		}
		kept = append(kept, h)
		for id := range h.remaining.All() {
			w.hold(h, id)
		}
		if room := w.capacity(n, w.history.introduced[n.ID.Index()]+1); h.since == clock.Never && w.bounded() &&
			room != clock.Never && !w.unsteady(n.ID, h.submitted, w.now) {
			if late, t := w.now.Sub(max(room, h.submitted)), w.terms(); late > t.Request {
				w.fail("%s has not introduced an update %v after it had capacity", n.ID, late)
			}
		}
	}
	clear(s.waiting[len(kept):])
	s.waiting = kept
}

// serve begins the load, and its troubles.
func (w *world) serve() {
	s, p := &w.calm.held, &w.plan.serve
	t := w.terms()
	span := time.Duration(p.rounds) * t.CorrectLeader
	at := func(thousandths int) clock.Instant { return w.now.Add(span * time.Duration(thousandths) / 1000) }
	s.until = w.now.Add(span)
	for _, o := range p.load {
		w.at(at(o.at), kernel.Probe, 0, func() { w.submitWatched(w.nodes[o.to.Index()], o.count) })
	}
	for _, c := range p.crash {
		w.at(at(c.at), kernel.Strike, 0, func() { w.strike(c.ahead) })
	}
	for _, f := range p.freeze {
		w.at(at(f.at), kernel.Freeze, 0, func() { w.freeze(f) })
	}
	w.calm.stage = serving
}

// spare is how many more replicas may stop: those that do not answer and those that attack are f+k at most.
func (w *world) spare() int {
	gone := w.plan.group.All().Minus(w.liveSet()).With(w.plan.serve.staller)
	return w.plan.group.F() + w.plan.group.K() - gone.Len()
}

// strike stops the leader for ever, or one that leads so many views later, if that leaves enough replicas.
func (w *world) strike(ahead uint64) {
	n := w.nodes[w.plan.group.Leader(w.views.highest()+ahead).Index()]
	if w.calm.stage != serving || !w.plan.judged || w.spare() < 1 || !w.sane(n.ID) || n.ID == w.plan.serve.staller {
		return
	}
	w.crash(n)
	w.settle()
}

// freeze lets the staller stand still.
func (w *world) freeze(f frost) {
	p := w.plan
	if p.serve.staller == 0 || !p.judged {
		return
	}
	n := w.nodes[p.serve.staller.Index()]
	leads := w.leader() == n.ID
	if w.calm.stage != serving || w.spare() < 0 || !w.sane(n.ID) || leads && !f.leading {
		return
	}
	t := w.terms()
	most := min(p.replicas[0].timing.Suspect.MaxStall, 10*t.CorrectLeader)
	if leads {
		most = 4 * (t.Turnaround + t.Check)
	}
	s := pause{w.now, w.now.Add(most * time.Duration(f.share) / 1000)}
	n.plan.pauses = append(n.plan.pauses, s)
	w.calm.held.frozen = append(w.calm.held.frozen, s)
	w.note(w.now, "pauses", n.ID, 0, nil)
}

// settle ends the changes of views that are over.
func (w *world) settle() {
	for i := range w.calm.held.changes {
		c := &w.calm.held.changes[i]
		if c.until != clock.Never {
			continue
		}
		c.until = min(w.now, w.shown)
		for _, n := range w.nodes {
			if n.live() && w.views.by[n.ID.Index()].installed < c.view && !w.unsteady(n.ID, c.from, w.now) {
				c.until = clock.Never
			}
		}
		if c.until != clock.Never && w.bounded() && c.from >= w.calm.held.from {
			w.changed(c)
		}
	}
}

// changed compares how long the newest change of views has taken with what it may take; one that is given up is followed by the next.
func (w *world) changed(c *change) {
	changes := w.calm.held.changes
	if c.view != changes[len(changes)-1].view {
		return
	}
	t, took := w.terms(), min(w.now, c.until).Sub(c.from)
	for _, f := range w.calm.held.frozen {
		if f.until >= c.from {
			return // who stands still may be waited for, see unsteady
		}
	}
	w.calm.held.closest[3] = max(w.calm.held.closest[3], float64(took)/float64(t.Install))
	if took > t.Install {
		w.fail("the change to view %d takes %v; the bound is %v: %s", c.view, took, t.Install, t)
	}
}

// lingering finds a change of views that takes too long.
func (w *world) lingering() {
	changes := w.calm.held.changes
	if len(changes) == 0 || !w.bounded() || changes[len(changes)-1].until != clock.Never {
		return
	}
	last := &changes[len(changes)-1]
	for _, n := range w.nodes {
		if s := n.Host.Core().Status(); n.live() && (s.View < last.view || s.View == last.view && !s.Installed) {
			w.changed(last)
			return
		}
	}
}
