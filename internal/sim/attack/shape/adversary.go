package shape

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Seat is the compromised replica.
type Seat struct {
	Core    *core.Replica // should have a wide ordinal window and no pacing, so that it does not restrain the attack
	Config  core.Config   // of a correct replica in its place
	Correct group.Set     // rules apply only to messages to and from these replicas
	Rand    *rand.Rand
	Sign    func(wire.Message) *wire.Envelope

	SignUpdate  func(*wire.Update) // signs as Client; may be nil if clients do not sign
	LastRequest uint64             // sequence number of the last request that Core has sent before the attack
}

// Adversary is a core.Machine that applies a strategy to the messages of a correct core.
type Adversary struct {
	seat   Seat
	stages []stage
	held   map[*wire.Envelope]int // how many copies wait in stages
	sources

	now    clock.Instant
	out    *effect.Output // of the current step
	inputs []core.Input   // that the core has yet to handle in this step
	sends  []effect.Send  // spare memory
}

// stage is a rule and its state.
type stage struct {
	Rule
	due    clock.Instant // when it acts next
	free   clock.Instant // Trickle: when the next message may leave
	seen   int           // messages that matched
	copies int           // that Repeat or Replay has sent
	queue  []queued
}

type queued struct {
	effect.Send
	since clock.Instant
}

const (
	maxQueue    = 4096                  // messages that a stage holds; it drops further ones
	minInterval = 10 * time.Microsecond // between two timed actions of a stage
)

// New returns an adversary for a run that starts at instant 0.
func New(seat Seat, s Strategy) *Adversary {
	a := &Adversary{seat: seat, held: map[*wire.Envelope]int{}}
	a.rows, a.seq = make(wire.Rows, seat.Config.Group.N()), seat.LastRequest
	for _, r := range s {
		if r.Peers == 0 {
			r.Peers = seat.Correct
		}
		r.Peers, r.Count, r.Time = r.Peers.Intersect(seat.Correct), max(1, r.Count), max(minInterval, r.Time)
		st := stage{Rule: r, due: clock.Never}
		if r.Action.creates() {
			st.schedule(0)
		}
		a.stages = append(a.stages, st)
	}
	return a
}

// schedule sets the timer to the first instant from at on at which the rule applies.
func (s *stage) schedule(at clock.Instant) {
	s.due = clock.Never
	if next, ok := s.next(time.Duration(at)); ok {
		s.due = clock.Instant(next)
	}
}

// Deadline implements core.Machine.
func (a *Adversary) Deadline() clock.Instant {
	first := a.seat.Core.Deadline()
	for i := range a.stages {
		first = min(first, a.stages[i].due)
	}
	return first
}

// Step implements core.Machine.
func (a *Adversary) Step(now clock.Instant, in core.Input, out *effect.Output) {
	a.now, a.out = now, out
	if !a.ignores(in.Message) {
		a.stepCore(in)
	}
	a.runTimers()
}

func (a *Adversary) runTimers() {
	for i := range a.stages {
		for a.stages[i].due <= a.now {
			a.act(i)
		}
	}
}

func (a *Adversary) ignores(e *wire.Envelope) bool {
	for i := 0; e != nil && i < len(a.stages); i++ {
		s := &a.stages[i]
		if s.Action == Ignore && s.Kinds.has(e.Kind) && s.Peers.Has(e.Sender) && s.active(time.Duration(a.now)) {
			return true
		}
	}
	return false
}

// stepCore gives the core an input, and then its own messages, which also enter the pipeline.
func (a *Adversary) stepCore(in core.Input) {
	a.inputs = append(a.inputs[:0], in)
	for i := 0; i < len(a.inputs); i++ {
		first := len(a.out.Sends)
		a.observe(a.inputs[i].Message)
		a.seat.Core.Step(a.now, a.inputs[i], a.out)
		a.sends, a.out.Sends = append(a.sends[:0], a.out.Sends[first:]...), a.out.Sends[:first]
		for _, s := range a.sends {
			if a.conflicts(s.Msg) {
				continue
			}
			if s.Msg != nil {
				s.Signed = a.seat.Sign(s.Msg)
			}
			if s.To.Has(a.seat.Config.Self) {
				a.inputs = append(a.inputs, core.Input{Message: s.Signed})
			}
			a.send(s.To, s.Class, s.Signed)
		}
	}
}

// send passes a message into the pipeline, unless it is a retransmission of one that a rule still holds.
func (a *Adversary) send(to group.Set, class wire.Class, e *wire.Envelope) {
	if a.held[e] == 0 {
		a.pass(0, effect.Send{To: to.Without(a.seat.Config.Self), Class: class, Signed: e})
	}
}

// pass takes a message through the stages from the i-th on.
func (a *Adversary) pass(i int, m effect.Send) {
	for ; i < len(a.stages) && m.To != 0; i++ {
		s, part := &a.stages[i], m
		part.To = m.To.Intersect(s.Peers)
		if part.To != 0 && s.Kinds.has(m.Signed.Kind) && s.active(time.Duration(a.now)) && a.take(i, part) {
			m.To = m.To.Minus(part.To)
		}
	}
	if m.To != 0 {
		a.out.Sends = append(a.out.Sends, m)
	}
}

// take applies a stage to a message, and reports whether the stage has consumed it.
func (a *Adversary) take(i int, m effect.Send) bool {
	s := &a.stages[i]
	selected, later := s.seen%s.Count == 0, a.now.Add(s.Time)
	switch s.seen++; s.Action {
	case Drop:
		return selected
	case Delay:
		if selected {
			a.hold(s, m, later)
		}
		return selected
	case Trickle:
		a.hold(s, m, max(a.now, s.free))
		return true
	case Save, Reverse, Shuffle:
		if a.hold(s, m, later); len(s.queue) >= s.Count {
			s.due = a.now
		}
		return true
	case Repeat:
		s.queue, s.copies, s.due = append(s.queue[:0], queued{Send: m}), 0, min(s.due, later)
	case Replay:
		if !slices.ContainsFunc(s.queue, func(q queued) bool { return q.Signed.Kind == m.Signed.Kind }) {
			s.queue, s.due = append(s.queue, queued{Send: m}), min(s.due, later)
		}
	case Split:
		pieces := split(m.Signed.Msg, s.Count)
		for _, piece := range pieces {
			m.Signed = a.seat.Sign(piece)
			a.pass(i+1, m)
		}
		return pieces != nil
	}
	return false
}

func (a *Adversary) hold(s *stage, m effect.Send, until clock.Instant) {
	if len(s.queue) < maxQueue {
		s.queue, s.due = append(s.queue, queued{m, a.now}), min(s.due, until)
		a.held[m.Signed]++
	}
}

// act handles the timer of a stage.
func (a *Adversary) act(i int) {
	s := &a.stages[i]
	switch s.due = clock.Never; s.Action {
	case Delay:
		if a.release(i, 1); len(s.queue) > 0 {
			s.due = s.queue[0].since.Add(s.Time)
		}
	case Trickle:
		s.free = a.now.Add(s.Time)
		if !s.active(time.Duration(a.now)) {
			a.release(i, len(s.queue))
		} else if a.release(i, 1); len(s.queue) > 0 {
			s.due = s.free
		}
	case Save, Reverse, Shuffle:
		if s.Action == Reverse {
			slices.Reverse(s.queue)
		} else if s.Action == Shuffle {
			a.seat.Rand.Shuffle(len(s.queue), func(i, j int) { s.queue[i], s.queue[j] = s.queue[j], s.queue[i] })
		}
		a.release(i, len(s.queue))
	case Repeat, Replay:
		for _, m := range s.queue[:min(len(s.queue), s.Count-s.copies)] {
			a.pass(i+1, m.Send)
			s.copies++
		}
		if s.copies < s.Count {
			s.schedule(a.now.Add(s.Time))
		}
	case Request, Offer:
		a.request(&s.Rule)
		s.schedule(a.now.Add(s.Time))
	case Propose:
		a.propose(&s.Rule)
		s.schedule(a.now.Add(s.Time))
	}
}

// release passes the first messages of a stage's queue on to the next stage.
func (a *Adversary) release(i, count int) {
	s := &a.stages[i]
	for _, m := range s.queue[:count] {
		if a.held[m.Signed]--; a.held[m.Signed] == 0 {
			delete(a.held, m.Signed)
		}
		a.pass(i+1, m.Send)
	}
	clear(s.queue[:count])
	s.queue = s.queue[count:]
}

// split cuts a list into messages of count entries. It returns nil for other messages.
func split(m wire.Message, count int) (pieces []wire.Message) {
	switch m := m.(type) {
	case *wire.PreorderAck:
		for parts := range slices.Chunk(m.Parts, count) {
			pieces = append(pieces, &wire.PreorderAck{Incarnations: m.Incarnations, Parts: parts})
		}
	case *wire.Fetch:
		for wants := range slices.Chunk(m.Wants, count) {
			pieces = append(pieces, &wire.Fetch{Wants: wants})
		}
	case *wire.Parts:
		for list := range slices.Chunk(m.List, count) {
			pieces = append(pieces, &wire.Parts{List: list})
		}
	}
	return pieces
}
