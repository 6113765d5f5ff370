package generate

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/crypto/sign"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// action is what a rule does.
type action uint8

const (
	// On a message of the core:
	withhold  action = iota // do not send it
	sendOnce                // do not retransmit it
	postpone                // send it late
	duplicate               // send it, and again later
	replace                 // send a mutation instead
	precede                 // send a mutation first
	extend                  // also send a series in which one number rises

	// On a message of another replica:
	ignore // hide it from the core
	mirror // sign it, or a mutation of it, and send that
	answer // send generated messages at once

	// Once in a message delay:
	inject // send generated messages
	flood  // send a series of a generated message
	relay  // send observed messages again, also those of other replicas that may be passed on
	submit // give the core a burst of updates

	// As leader:
	overrun // follow a proposal with a burst of empty ones; see pipeline

	actions
)

// rule is one kind of misbehaviour: an action on some kinds of messages, towards some replicas.
type rule struct {
	action  action
	kinds   []wire.Kind // that it applies to; nil: all
	replies []wire.Kind // that answer sends; nil: all
	to      group.Set   // the replicas that it applies to
	every   int         // it applies to one in so many occasions; 0: ever more rarely to each kind, see applies
	count   int         // of messages, updates or ordinals
	wait    time.Duration
}

// drawRule draws every part of a rule independently.
func (a *Adversary) drawRule() rule {
	g, s := a.gen, a.gen.Source
	r := rule{action: action(s.IntN(int(actions))), to: a.others(), every: pick(s, 1, 1, 1, 2, 8)}
	if oneIn(s, 3) {
		r.action = pick(s, inject, withhold, replace, precede, overrun)
	}
	r.kinds = a.drawKinds(r.action < answer)
	if (r.action == replace || r.action == precede || r.action == mirror) && oneIn(s, 2) {
		r.kinds, r.every = nil, 0
	}
	if oneIn(s, 2) {
		r.to = g.subset(r.to)
	}
	switch r.action {
	case answer:
		r.replies, r.count = a.drawKinds(false), pick(s, 1, 2, 8)
	case inject, relay:
		r.count = pick(s, 1, 4, 16)
	case extend, flood:
		r.count = max(1, pick(s, 1, 2)*int(min(g.limit(), maxLength))+s.IntN(5)-2)
	case submit:
		r.count = max(1, pick(s, 1, 1, 2)*g.window()+s.IntN(5)-2)
	case overrun:
		r.count = pick(s, 1, 1, 2, 8)*g.Wire.Window + s.IntN(5) - 2
	case postpone, duplicate:
		r.wait = pick(s, a.pace.Delay, a.pace.Repeat) * time.Duration(1+s.IntN(32)) / 8
	}
	return r
}

// drawPressure draws rules that take away the cluster's redundancy. Without them the adversary's own core, or a spare
// vote, would often hide the damage that other rules do. Each applies in one of so many attacks.
func (a *Adversary) drawPressure(every int) (rules []rule) {
	s, all := a.gen.Source, a.others()
	if oneIn(s, every) { // a quorum needs the correct replicas
		rules = append(rules, rule{action: withhold, to: all, every: 1, kinds: pick(s,
			[]wire.Kind{wire.KindPrepare, wire.KindCommit},
			[]wire.Kind{wire.KindPrepare, wire.KindCommit, wire.KindPreorderAck, wire.KindNewLeader, wire.KindEcho,
				wire.KindReady, wire.KindStateShare, wire.KindReplayPrepare, wire.KindReplayCommit,
				wire.KindCheckpoint})})
	}
	if oneIn(s, every) { // only correct replicas repair losses
		rules = append(rules, rule{action: sendOnce, to: all, every: 1}, rule{action: ignore, to: all, every: 1,
			kinds: []wire.Kind{wire.KindStatus, wire.KindFetch, wire.KindRecall}})
	}
	if oneIn(s, every) { // one replica lags behind the others
		victim := pick(s, slices.Collect(all.All())...)
		rules = append(rules, rule{action: withhold, to: group.SetOf(victim), every: 1,
			kinds: []wire.Kind{wire.KindPreorderRequest}}, rule{action: submit, every: 16, count: 1})
	}
	if oneIn(s, every) { // the window is often full
		rules = append(rules, rule{action: overrun, every: 1, count: a.gen.Wire.Window + s.IntN(3)})
	}
	return rules
}

// drawKinds returns one kind, a few, or nil for all. With common it prefers kinds that have been observed often.
func (a *Adversary) drawKinds(common bool) (kinds []wire.Kind) {
	g := a.gen
	for range pick(g.Source, 1, 1, 1, 2, 4, 12, 0) {
		kind := g.kind()
		for tries := 0; common && tries < 3 && g.envelopes[kind] == nil; tries++ {
			kind = g.kind()
		}
		if common && oneIn(g.Source, 3) { // every update waits for these
			kind = pick(g.Source, wire.KindPreorderRequest, wire.KindPreorderAck, wire.KindSummary,
				wire.KindPrePrepare, wire.KindPrepare, wire.KindCommit)
		}
		kinds = append(kinds, kind)
	}
	return kinds
}

// applies reports whether a rule applies this time to a message of a kind. A rule without a frequency applies to the
// first messages of every kind, so that votes do not use up the budget before a rare answer is due.
func (a *Adversary) applies(r *rule, kind wire.Kind) bool {
	if r.every == 0 {
		hit := oneIn(a.gen.Source, 1+a.hits[kind]*a.hits[kind]/16)
		if hit {
			a.hits[kind]++
		}
		return hit
	}
	return (r.kinds == nil || slices.Contains(r.kinds, kind)) && oneIn(a.gen.Source, r.every)
}

// oneOf returns one of the kinds; nil means all.
func (a *Adversary) oneOf(kinds []wire.Kind) wire.Kind {
	if kinds == nil {
		return a.gen.kind()
	}
	return pick(a.gen.Source, kinds...)
}

// tamper applies the rules to a signed message of the core, and sends it to the receivers that are left.
func (a *Adversary) tamper(s effect.Send) {
	e := s.Signed
	for i := range a.rules {
		r := &a.rules[i]
		hit := effect.Send{To: s.To.Intersect(r.to), Class: s.Class, Signed: e}
		if r.action >= ignore || hit.To == 0 || !a.applies(r, e.Kind) {
			continue
		}
		switch r.action {
		case withhold:
			s.To = s.To.Minus(hit.To)
		case sendOnce:
			if a.find(e) != nil {
				s.To = s.To.Minus(hit.To)
			}
		case postpone:
			s.To = s.To.Minus(hit.To)
			a.delay(hit, r.wait)
		case duplicate:
			a.delay(hit, r.wait)
		case replace, precede:
			if a.budget == 0 {
				continue
			}
			if a.add(hit.To, a.gen.Mutate(e.Msg)); r.action == replace {
				s.To = s.To.Minus(hit.To)
			}
		case extend:
			a.addSeries(hit.To, e.Msg, r.count)
		}
	}
	a.transmit(s)
}

// hear applies the rules to a message of another replica, and reports whether the core gets it.
func (a *Adversary) hear(e *wire.Envelope) (heard bool) {
	heard = true
	for i := range a.rules {
		r := &a.rules[i]
		if r.action < ignore || r.action > answer || !r.to.Has(e.Sender) || !a.applies(r, e.Kind) {
			continue
		}
		switch {
		case r.action == ignore:
			heard = false
		case a.budget == 0:
		case r.action == answer:
			for range r.count {
				a.add(r.to, a.gen.Generate(a.oneOf(r.replies)))
			}
		case oneIn(a.gen.Source, 2):
			a.add(r.to, a.gen.Mutate(e.Msg))
		default:
			a.add(r.to, e.Msg)
		}
	}
	return heard
}

// act applies the rules that need no occasion, and reports whether any may apply again in this episode.
func (a *Adversary) act() (again bool) {
	g := a.gen
	for i := range a.rules {
		r := &a.rules[i]
		if r.action < inject || r.action > submit || a.budget == 0 {
			continue
		}
		if again = true; !oneIn(g.Source, r.every) {
			continue
		}
		if r.action == flood {
			a.addSeries(r.to, g.Generate(a.oneOf(r.kinds)), r.count)
			continue
		}
		for range min(r.count, a.budget) {
			switch r.action {
			case inject:
				a.add(r.to, g.Generate(a.oneOf(r.kinds)))
			case relay:
				if e := g.observed(a.oneOf(r.kinds)); e != nil && sign.MayBring(g.Self, e) {
					a.budget--
					a.transmit(effect.Send{To: r.to, Class: wire.Bounded, Signed: e})
				}
			case submit:
				a.budget = max(0, a.budget-requestCost)
				a.inputs = append(a.inputs, core.Input{Submit: []wire.Update{a.update()}})
			}
		}
	}
	return again
}

// requestCost is what an update takes from the budget: it causes many more messages.
const requestCost = 2

// update returns an update that the replica has not submitted before.
func (a *Adversary) update() wire.Update {
	a.updates++
	u := wire.Update{Client: wire.ClientID{1}, Seq: a.updates}
	a.gen.SignUpdate(&u)
	return u
}
