package generate

import (
	"slices"
	"sort"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Adversary is a core.Machine around the core of a Byzantine replica. It attacks in episodes, each with a few rules
// that are drawn for it. Outside of an attack it passes everything on unchanged.
type Adversary struct {
	gen  *Generator
	core core.Machine // nil after it has crashed
	pace Pace

	hits [wire.LastKind + 1]int // by kind: how often rules without a frequency have applied in this attack

	budget   int           // messages that the episode may still add
	reserve  int           // and later episodes of the attack
	cautious bool          // the attack sends nothing that proves the replica faulty
	patient  bool          // the next episode is long, and has only the lasting rules
	lasting  []rule        // in force during the whole attack
	rules    []rule        // in force now, the lasting ones included
	ends     clock.Instant // when the episode ends; Never if there is no attack
	acts     clock.Instant // when the rules that act of their own accord do so next

	now     clock.Instant
	out     *effect.Output                   // of the current step
	inputs  []core.Input                     // that the core has yet to handle in this step
	delayed []delayed                        // messages that leave later
	sent    [wire.LastKind + 1]history[said] // by kind: messages under the replica's own key
	updates uint64                           // submitted so far
	lead    pipeline
}

// Pace says how long an adversary's episodes and delays are, and how fast it may propose.
type Pace struct {
	Delay  time.Duration // about one message delay
	Repeat time.Duration // about one retransmission interval
	Bursts bool          // as leader it may fill the window with empty proposals
}

type delayed struct {
	until clock.Instant
	send  effect.Send
}

// said is a message and the replicas to which it was sent.
type said struct {
	env *wire.Envelope
	to  group.Set
}

// NewAdversary returns an adversary that does not attack yet. The core should have wider windows than correct
// replicas, so that it does not hold the attack back.
func NewAdversary(g *Generator, inner core.Machine, p Pace) *Adversary {
	return &Adversary{gen: g, core: inner, pace: p, ends: clock.Never, acts: clock.Never}
}

// Attack begins a new attack with the next step. It adds about budget messages to those of the core.
func (a *Adversary) Attack(budget int) {
	s := a.gen.Source
	a.budget, a.reserve, a.cautious, a.ends = 0, budget, !oneIn(s, 5), 0
	clear(a.hits[:])
	if a.patient = oneIn(s, 4); a.patient {
		a.lasting = a.drawPressure(1)
		return
	}
	a.lasting = a.drawPressure(3)
	for range pick(s, 0, 0, 1, 2) {
		a.lasting = append(a.lasting, a.drawRule())
	}
}

// Spray is Attack with lasting rules that generate and mutate messages of all kinds.
func (a *Adversary) Spray(budget int) {
	a.Attack(budget)
	a.lasting = []rule{{action: inject, to: a.others(), every: 1, count: 8}, {action: precede, to: a.others()}}
}

// Crashed reports whether the core has panicked. Only generated messages are sent after that.
func (a *Adversary) Crashed() bool { return a.core == nil }

// Deadline implements core.Machine.
func (a *Adversary) Deadline() clock.Instant {
	first := min(a.ends, a.acts)
	if a.core != nil {
		first = min(first, a.core.Deadline())
	}
	if len(a.delayed) > 0 {
		first = min(first, a.delayed[0].until)
	}
	return first
}

// Step implements core.Machine.
func (a *Adversary) Step(now clock.Instant, in core.Input, out *effect.Output) {
	a.now, a.out = now, out
	if now >= a.ends {
		a.nextEpisode()
	}
	for len(a.delayed) > 0 && a.delayed[0].until <= now {
		s := a.delayed[0].send
		a.delayed = a.delayed[1:]
		a.transmit(s)
	}
	if e := in.Message; e != nil {
		if a.gen.Observe(e); !a.hear(e) {
			in = core.Tick
		}
	}
	a.inputs = append(a.inputs[:0], in)
	if now >= a.acts {
		if a.acts = now.Add(a.pace.Delay); !a.act() {
			a.acts = clock.Never
		}
	}
	for i := 0; i < len(a.inputs); i++ {
		a.stepCore(a.inputs[i])
		if i == len(a.inputs)-1 {
			a.runAhead()
		}
	}
}

// nextEpisode draws the rules and the length of an episode.
func (a *Adversary) nextEpisode() {
	s := a.gen.Source
	a.reserve += a.budget
	a.budget = a.reserve - a.reserve/pick(s, 2, 2, a.reserve+1) // half of what is left, or all
	a.reserve -= a.budget
	a.rules, a.acts = slices.Clone(a.lasting), a.now
	if a.patient { // most rules soon cost a leader its place
		a.patient, a.ends = false, a.now.Add(100*a.pace.Delay)
		return
	}
	for range pick(s, 0, 1, 1, 2, 2, 3, 4) {
		a.rules = append(a.rules, a.drawRule())
	}
	a.ends = a.now.Add(pick(s, 4*a.pace.Delay, 16*a.pace.Delay, a.pace.Repeat, 4*a.pace.Repeat))
}

// stepCore gives the core an input, and applies the rules to its messages. The core gets its own messages back at once.
func (a *Adversary) stepCore(in core.Input) {
	first, delivered := len(a.out.Sends), len(a.out.Deliver)
	a.guarded(in)
	for _, d := range a.out.Deliver[delivered:] {
		a.lead.executed = max(a.lead.executed, d.Ordinal)
	}
	sends := slices.Clone(a.out.Sends[first:])
	a.out.Sends = a.out.Sends[:first]
	for _, s := range sends {
		if s.Msg != nil {
			s.Signed = a.gen.Sign(a.gen.Self, s.Msg)
			a.gen.Observe(s.Signed)
		}
		if s.To.Has(a.gen.Self) {
			a.inputs = append(a.inputs, core.Input{Message: s.Signed})
		}
		if s := (effect.Send{To: s.To.Without(a.gen.Self), Class: s.Class, Signed: s.Signed}); !a.enqueue(s) {
			a.tamper(s)
		}
	}
}

// guarded steps the core. Its replica breaks the protocol in its name, so its invariants need not hold, and a panic
// only ends the core.
func (a *Adversary) guarded(in core.Input) {
	defer func() {
		if recover() != nil {
			a.core = nil
		}
	}()
	if a.core != nil {
		a.core.Step(a.now, in, a.out)
	}
}

// transmit sends a signed message, unless a cautious attack would be proven faulty by it.
func (a *Adversary) transmit(s effect.Send) {
	e := s.Signed
	if s.To == 0 {
		return
	}
	if e.Sender == a.gen.Self {
		if a.cautious && a.convicts(e) {
			return
		}
		a.remember(e, s.To)
	}
	a.out.Sends = append(a.out.Sends, s)
}

// convicts reports whether a message of the replica, or one inside it, contradicts one that it has sent.
func (a *Adversary) convicts(e *wire.Envelope) bool {
	if m, ok := e.Msg.(*wire.Evidence); ok {
		return core.Culprit(m) == a.gen.Self
	}
	if row := a.ownRow(e); row != nil && a.convicts(row) {
		return true
	}
	return slices.ContainsFunc(a.sent[e.Kind], func(s said) bool {
		return core.Culprit(&wire.Evidence{First: s.env, Second: e}) != 0
	})
}

// ownRow returns the replica's summary in a matrix or proposal, or nil.
func (a *Adversary) ownRow(e *wire.Envelope) *wire.Envelope {
	switch m := e.Msg.(type) {
	case *wire.SummaryMatrix:
		return m.Rows[a.gen.Self.Index()]
	case *wire.PrePrepare:
		return m.Rows[a.gen.Self.Index()]
	}
	return nil
}

// remember notes that a message of the replica was sent.
func (a *Adversary) remember(e *wire.Envelope, to group.Set) {
	if row := a.ownRow(e); row != nil {
		a.remember(row, 0)
	}
	if s := a.find(e); s != nil {
		s.to = s.to.Union(to)
		return
	}
	a.sent[e.Kind].add(said{e, to})
}

// find returns the record of a message that was sent before, or nil.
func (a *Adversary) find(e *wire.Envelope) *said {
	for i, s := range slices.Backward(a.sent[e.Kind]) {
		if s.env.Digest == e.Digest {
			return &a.sent[e.Kind][i]
		}
	}
	return nil
}

// add signs and sends a message that the core did not make, if the budget allows it. m may be nil.
func (a *Adversary) add(to group.Set, m wire.Message) {
	if m != nil && a.budget > 0 {
		a.budget--
		a.transmit(effect.Send{To: to, Class: wire.Bounded, Signed: a.gen.Sign(a.gen.Self, m)})
	}
}

// addSeries sends a series that continues m, as far as the budget allows. m may be nil.
func (a *Adversary) addSeries(to group.Set, m wire.Message, count int) {
	if m == nil || a.budget <= 0 {
		return
	}
	for _, next := range a.gen.Series(m, min(count, a.budget)) {
		a.add(to, next)
	}
}

// delay sends a message later.
func (a *Adversary) delay(s effect.Send, by time.Duration) {
	until := a.now.Add(by)
	i := sort.Search(len(a.delayed), func(i int) bool { return a.delayed[i].until > until })
	a.delayed = slices.Insert(a.delayed, i, delayed{until, s})
}

func (a *Adversary) others() group.Set { return a.gen.Group.Others(a.gen.Self) }
