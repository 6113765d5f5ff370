package world

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// drawJudgement decides whether leaders are judged in this world, and how; and where they are, it makes trouble for those that
// lead first. Everything that was drawn before stays as it is.
func drawJudgement(rng *rand.Rand, p *plan) {
	if p.judged = rng.IntN(8) > 0; !p.judged {
		return
	}
	drawBadLeaders(rng, p)
	wide := p.net.LatencyMax > 5*time.Millisecond
	ping, window, stall := 20*time.Millisecond, kernel.Span(rng, time.Second, 5*time.Second), kernel.Choose(rng, 0,
		200*time.Millisecond, 2*time.Second)
	if wide {
		ping = 100 * time.Millisecond
	}
	klat := kernel.Choose(rng, 1000, 1500, 2500, 4000)
	for i := range p.replicas {
		s := &p.replicas[i].timing.Suspect
		s.KLat, s.Window, s.MaxStall = klat, window, stall
		s.Ping, s.Check = kernel.Span(rng, ping, 4*ping), kernel.Span(rng, time.Millisecond, ping/2)
		t := &p.replicas[i].timing
		t.Fetch = min(t.Fetch, kernel.Span(rng, time.Millisecond, ping))
	}
	p.setLimits()
	if rng.IntN(2) == 0 {
		drawUnrest(rng, p)
	}
}

// drawBadLeaders lets replicas that are to crash, freeze or attack lead early.
func drawBadLeaders(rng *rand.Rand, p *plan) {
	for i := range p.replicas {
		r := &p.replicas[i]
		if len(r.attacks) > 0 && rng.IntN(2) == 0 {
			r.attacks = driver.DrawAttacks(rng, true)
		}
		if bad := len(r.attacks) > 0 || r.crash != clock.Never; bad && rng.IntN(2) == 0 {
			j := rng.IntN(min(3, len(p.replicas)))
			p.replicas[i], p.replicas[j] = p.replicas[j], p.replicas[i]
		}
	}
}

// drawUnrest cuts one leader after the other off, so that view changes follow each other and fall into each other, and lets
// replicas miss messages that just then are needed.
func drawUnrest(rng *rand.Rand, p *plan) {
	limit, at := p.limit(), clock.Instant(rng.Int64N(int64(p.stormEnd)/2))
	for view := range uint64(1 + rng.IntN(2*p.group.N())) {
		c := kernel.Cut{From: at, Until: at.Add(kernel.Span(rng, limit/2, 2*limit)),
			Side:   group.SetOf(p.group.Leader(view + 1)),
			OneWay: rng.IntN(3) == 0}
		p.net.Cuts = append(p.net.Cuts, c)
		at = at.Add(kernel.Span(rng, limit/4, limit+6*p.net.LatencyMax))
		p.stormEnd = max(p.stormEnd, c.Until)
	}
	if rng.IntN(3) == 0 {
		return
	}
	for range 1 + rng.IntN(4) {
		t := kernel.Target{Kind: kernel.Choose(rng, wire.KindPrePrepare, wire.KindPrepare, wire.KindCommit,
			wire.KindCommit, wire.KindCertificate,
			wire.KindNewLeaderProof, wire.KindReport, wire.KindReady, wire.KindReplay, wire.KindReplayPrepare, wire.KindReplayCommit,
			wire.KindReplayCommit, wire.KindWindow, wire.KindWindow), To: group.Set(rng.Uint64()).Intersect(p.group.All()),
			Chance: kernel.Choose(rng, 0.5, 0.9, 1), Until: p.stormEnd}
		if rng.IntN(2) == 0 {
			t.From = moment(rng, p.stormEnd)
			t.Until = min(p.stormEnd, t.From.Add(kernel.Span(rng, limit, 4*limit)))
		}
		p.net.Targets = append(p.net.Targets, t)
	}
}

// honest is what a correct leader needs in a world that is quiet, by the clock of whoever measures it: floor for a round trip of
// TIMELY messages, signing and verifying on the way, and delta for all else: the pace of its proposals, once that it installs
// its view later than others, and as much of a standstill of the other's as that cannot know of. Where origins hide requests, the oldest ordinal may wait for them to be fetched, from holders who
// may lie.
func (p *plan) honest() (floor, delta time.Duration) {
	var crypto, fetch, ack, check, parts time.Duration
	for i := range p.replicas {
		r := &p.replicas[i]
		crypto = max(crypto, r.signCost+r.verifyCost)
		fetch, ack = max(fetch, r.timing.Fetch), max(ack, r.timing.Ack)
		check = max(check, r.timing.Suspect.Check)
		parts = max(parts, r.timing.Recon+10*crypto)
	}
	bounded, timely := p.net.LatencyMax+10*crypto, p.net.TimelyMax+10*crypto
	delta = p.pace(2*bounded+max(timely, ack, timely+parts-bounded)) + 3*bounded + check
	if p.hides() {
		delta += 2 * (3*(fetch+2*bounded) + 3*bounded)
	}
	return p.swell(2 * timely), p.swell(delta)
}

// limit is the longest turnaround that a leader can have without being voted out: nobody's round trips take longer than the
// floor.
func (p *plan) limit() time.Duration {
	if !p.judged {
		return 0
	}
	s := &p.replicas[0].timing.Suspect
	return s.Floor*time.Duration(s.KLat)/1000 + s.Delta + 2*s.Check
}

// peaceful reports whether nothing happens in this world for which a leader could be replaced: nobody attacks or crashes, no
// message is lost or very late, and whoever freezes does not lead, never with more than f+k others, and for no longer than it
// may discount.
func (p *plan) peaceful() bool {
	if p.diskFaults() || p.uneven {
		return false
	}
	if !p.judged || p.leftovers() || p.net.Loss > 0 || p.net.Hiccup > 0 || len(p.net.Cuts) > 0 || len(p.net.Targets) > 0 {
		return false
	}
	for i := range p.replicas {
		r := &p.replicas[i]
		if len(r.pauses) == 0 {
			continue
		}
		var total time.Duration
		for _, at := range r.pauses {
			total += at.until.Sub(at.from)
			if p.frozen(at) > p.group.F()+p.group.K() {
				return false
			}
		}
		if group.FromIndex(i) == p.group.Leader(1) || total > r.timing.Suspect.MaxStall {
			return false
		}
	}
	return true
}

// frozen is how many replicas stand still some time in s.
func (p *plan) frozen(s pause) (count int) {
	overlaps := func(at pause) bool { return at.from < s.until && s.from < at.until }
	for i := range p.replicas {
		if slices.ContainsFunc(p.replicas[i].pauses, overlaps) {
			count++
		}
	}
	return count
}

// drawQuiet makes some worlds peaceful: nothing happens but that one replica after the other stands still, all but the leader, again
// and again, each time for longer than the leader may take. They have to discount that, or they would vote it out together.
func drawQuiet(rng *rand.Rand, p *plan) {
	if !p.judged || rng.IntN(16) > 0 {
		return
	}
	p.net.Loss, p.net.Hiccup, p.net.Cuts, p.net.Targets = 0, 0, nil, nil
	for i := range p.replicas {
		r := &p.replicas[i]
		r.attacks, r.crash, r.pauses = nil, clock.Never, nil
	}
	p.setLimits()
	p.quiet = true
	limit := p.limit()
	naps := 1 + rng.IntN(4)
	for i := range p.replicas {
		r := &p.replicas[i]
		r.timing.Suspect.MaxStall = 8 * limit
		for range naps {
			if group.FromIndex(i) != p.group.Leader(1) {
				r.naps = append(r.naps, kernel.Span(rng, limit, 2*limit))
			}
		}
	}
	p.stormEnd = max(p.stormEnd, clock.Instant(int64(naps)*int64(p.group.N())*int64(2*limit)))
}

// nap lets a replica stand still that has just sent a ping, if no other does: it hears the leader's answer late.
func (w *world) nap(n *node, sends []effect.Send) {
	r := n.plan
	if len(r.naps) == 0 || w.calm.stage != raging || w.now < w.awake {
		return
	}
	until := w.now.Add(r.naps[0])
	if !slices.ContainsFunc(sends, func(s effect.Send) bool { return s.Msg != nil && s.Msg.Kind() == wire.KindPing }) ||
		until > w.plan.stormEnd {
		return
	}
	r.naps = r.naps[1:]
	r.pauses = append(r.pauses, pause{w.now + 1, until})
	w.awake = until
}

// setLimits gives leaders the time that a correct one needs.
func (p *plan) setLimits() {
	floor, delta := p.honest()
	for i := range p.replicas {
		s := &p.replicas[i].timing.Suspect
		s.Floor, s.Delta, s.Pace, s.Overdue = floor, delta, p.pace(0), s.Window/20
	}
}

// sound reports whether this world must converge once it is quiet: it replaces leaders, or its only leader is correct and
// lives.
func (p *plan) sound() bool {
	leader := &p.replicas[p.group.Leader(1).Index()]
	return p.judged || len(leader.attacks) == 0 && leader.crash == clock.Never
}

// entered notes that a correct replica is in a view now, installed or not, and how many views the quiet world needed.
func (w *world) entered(n *node, view uint64, installed bool) {
	before := w.views.highest()
	w.views.entered(n.ID, view, installed)
	if view > before {
		w.begin(view, before)
	}
	w.settle()
}

// begin notes that the first correct replica moves to a view, and counts. At most 2f+k leaders are bad: f+k+1 correct ones are
// never suspected by a quorum (TDSC 2011, property 5.2). In a simulated world no correct leader is, for all replicas are alike.
func (w *world) begin(view, before uint64) {
	h := &w.calm.held
	w.nested = w.nested || before > 1 && !w.views.anybody(before)
	if w.calm.stage == raging || w.now < w.plan.aftermath() {
		h.first = view
		return
	}
	h.changes = append(h.changes, change{view: view, from: min(w.now, w.shown), until: clock.Never})
	if w.calm.until != 0 && (w.calm.stage == probing || w.calm.stage == serving) {
		w.calm.until = max(w.calm.until, w.now.Add(convergeRounds*w.plan.round()))
	}
	most := uint64(2*w.plan.group.F() + w.plan.group.K())
	// Whoever led when the storm ended was measured in it.
	stormy := max(1, h.first)
	if view > stormy+1+most && w.demands() && !w.calm.starved && !w.plan.uneven {
		w.fail("view %d begins, but the fault phase ended in view %d and at most %d view changes are allowed", view,
			stormy, most+1)
	}
	if h.from == 0 {
		return
	}
	h.replaced++
	victim := w.plan.group.Leader(before)
	blameless := w.sane(victim) && !w.unsteady(victim, 0, w.now) && w.bounded()
	if blameless && before > stormy {
		w.fail("%s is voted out in view %d, although it is correct", victim, before)
	}
	if before == stormy && w.sane(victim) {
		h.view = view // what counts begins now
	}
	if view-h.view > most && w.bounded() {
		w.fail("view %d begins, but the cluster stabilized in view %d and at most %d view changes are allowed", view,
			h.view, most)
	}
}

// peace expects that a peaceful world never changed its view.
func (w *world) peace() {
	if !w.peaceful() {
		return
	}
	for _, n := range w.nodes {
		if v := n.status().View; v > 1 {
			w.fail("%s is in view %d, although nothing was wrong with the leader of view 1", n.ID, v)
		}
	}
}

// peaceful reports whether the plan of this world was peaceful, and its quiet phase too.
func (w *world) peaceful() bool { return !w.leftovers() && w.plan.peaceful() }
