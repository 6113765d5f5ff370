package wal

import (
	"encoding/binary"
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// The kinds of steps in a record of steps. Each is followed by how many nanoseconds it is later than the one before it,
// as an unsigned varint. Then comes the input, and then the facts of the step: one record has all of them, so that they
// are durable together. Numbers are unsigned varints, and bytes have their length before them.
const (
	stepNothing      = 1  // the input need not be remembered
	stepMessage      = 2  // signed
	stepOwn          = 3  // a message of the replica's own came back: how many it had said since, and the proof
	stepOwnWhole     = 4  // likewise, but with the whole message
	stepSubmit       = 5  // updates of own clients that were taken: how many, and these
	stepCheckpointed = 6  // a checkpoint was made: its ordinal and digest
	stepRestored     = 7  // a state that the core went on with, in its canonical encoding
	stepTransfer     = 8  // the application asked for a transfer point
	stepResumed      = 9  // the replica was away: the calendar time at Instant 0 from then on, Unix nanoseconds
	stepRevived      = 10 // likewise, and messages may have left that the log does not have
	stepStopped      = 11 // the replica ended in order: the log has all that has left
)

// The kinds of facts.
const (
	factSaid       = 32 // a message that the replica said to itself too, without a proof
	factIntroduced = 33 // a request: its number, how many waiting updates it took, and 1 if a transfer point comes first
	factTold       = 34 // an ordinal that others told: its number, time, vector, and how many requests, by digest
	factConvicted  = 35 // evidence that rests on parts of a request
	factExecuted   = 36 // how many ordinals were executed
	factMet        = 37 // replicas of which something came for the first time
	// The content of a request of an ordinal that the next step was told. It may be in a record before that step.
	factContent = 38
	factOffered = 39 // the request of the fact before is an offer: its time
)

// Step is a step of a core whose log has facts.
type Step struct {
	Now   clock.Instant
	Input core.Input
	Known bool // the message of Input need not be remembered
	// Stopped says that this is no step, but the orderly end of a life.
	Stopped bool
	// Own is set if the message is the replica's own, and Behind is how many it had said since that, and that one.
	Own    *effect.Draft
	Behind uint64

	// The facts, as core.Facts has them when they are read again.
	Said      []effect.Send
	Told      []effect.Told
	Convicted []wire.Evidence
	Executed  int
	Met       group.Set
}

// Empty reports whether the step says nothing but when it was.
func (s *Step) Empty() bool {
	in := &s.Input
	return s.Own == nil && (in.Message == nil || s.Known) && len(in.Submit) == 0 && in.Checkpointed == nil &&
		in.Restored == nil && !in.Transfer && in.Resumed == nil &&
		len(s.Said)+len(s.Told)+len(s.Convicted)+s.Executed == 0 && s.Met == 0
}

// Step adds a step of a replica that signs with a header. It encodes what the replica said, and keeps that in the
// drafts.
func (w *Writer) Step(h wire.Header, s *Step) {
	w.facts = true
	for i := range s.Told {
		for _, r := range s.Told[i].Requests {
			w.room(s.Now)
			w.buf = append(w.buf, factContent)
			w.data(r.Request.Content)
		}
	}
	w.room(s.Now)
	w.input(s)
	for i := range s.Said {
		w.say(h, &s.Said[i])
	}
	for i := range s.Told {
		w.told(&s.Told[i])
	}
	for i := range s.Convicted {
		w.buf = append(w.buf, factConvicted)
		w.data(wire.NewEnvelope(h, &s.Convicted[i]).Content)
	}
	if s.Executed > 0 {
		w.buf = append(w.buf, factExecuted)
		w.number(uint64(s.Executed))
	}
	if s.Met != 0 {
		w.buf = append(w.buf, factMet)
		w.number(uint64(s.Met))
	}
}

// room lets another record begin if the one in hand is full.
func (w *Writer) room(now clock.Instant) {
	if len(w.buf) >= mostRecord {
		w.cut()
	}
	w.open(now)
}

func (w *Writer) input(s *Step) {
	in := &s.Input
	switch {
	case s.Own != nil && s.Own.Envelope == in.Message:
		w.begin(s.Now, stepOwn)
		w.number(s.Behind)
		w.data(in.Message.Sealed())
	case s.Own != nil:
		w.begin(s.Now, stepOwnWhole)
		w.number(s.Behind)
		w.data(in.Message.Raw)
		w.place(in.Message)
	case in.Message != nil && !s.Known:
		w.message(s.Now, stepMessage, in.Message)
	case len(in.Submit) > 0:
		w.begin(s.Now, stepSubmit)
		w.number(uint64(len(in.Submit)))
		for i := range in.Submit {
			w.update(&in.Submit[i])
		}
	case in.Checkpointed != nil:
		w.begin(s.Now, stepCheckpointed)
		w.number(in.Checkpointed.Ordinal)
		w.buf = append(w.buf, in.Checkpointed.Digest[:]...)
	case in.Restored != nil:
		w.begin(s.Now, stepRestored)
		w.data(in.Restored.Append(nil))
	case in.Transfer:
		w.begin(s.Now, stepTransfer)
	case in.Resumed != nil:
		kind := byte(stepResumed)
		if in.Resumed.Unclean {
			kind = stepRevived
		}
		w.begin(s.Now, kind)
		w.number(uint64(in.Resumed.Wall))
	case s.Stopped:
		w.begin(s.Now, stepStopped)
	default:
		w.begin(s.Now, stepNothing)
	}
}

// say adds a message that the replica said.
func (w *Writer) say(h wire.Header, s *effect.Send) {
	if m, ok := s.Msg.(*wire.PreorderRequest); ok { // its updates are in the log already
		transfer, updates := uint64(0), len(m.Updates)
		if updates > 0 && m.Updates[0].TransferPoint() {
			transfer, updates = 1, updates-1
		}
		w.buf = append(w.buf, factIntroduced)
		w.number(m.Seq)
		w.number(uint64(updates))
		w.number(transfer)
		if m.Offered() {
			w.buf = append(w.buf, factOffered)
			w.number(uint64(m.NotBefore))
		}
		return
	}
	if content := s.Draft.Content; content != nil { // somebody may be signing it now
		w.buf = append(w.buf, factSaid)
		w.data(content)
		return
	}
	e := wire.NewEnvelope(h, s.Msg)
	w.buf = append(w.buf, factSaid)
	w.data(e.Content)
	switch e.Kind {
	case wire.KindStateShare, wire.KindStateProof, wire.KindReplay: // signing may add to their contents
		return
	}
	if Binding(e.Kind) { // otherwise somebody may be signing it now
		s.Draft.Envelope = e
	}
}

func (w *Writer) told(t *effect.Told) {
	w.buf = append(w.buf, factTold)
	w.number(t.Number)
	w.number(uint64(t.Time))
	for _, p := range t.Eligible {
		w.number(uint64(p.Incarnation))
		w.number(p.Seq)
	}
	w.number(uint64(len(t.Requests)))
	for i := range t.Requests {
		w.buf = append(w.buf, t.Requests[i].Digest[:]...)
	}
}

func (w *Writer) number(v uint64) { w.buf = binary.AppendUvarint(w.buf, v) }

func (w *Writer) data(b []byte) {
	w.number(uint64(len(b)))
	if len(b) > cap(w.buf)-len(w.buf) { // append would grow a large buffer by a quarter at a time
		w.buf = slices.Grow(w.buf, max(len(b), len(w.buf)))
	}
	w.buf = append(w.buf, b...)
}
