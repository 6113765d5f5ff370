package wal

import (
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// ErrOther says that a program that behaves otherwise wrote the log, or that this one does not do again what the log
// says that it did: it might contradict what was said.
var ErrOther = errors.New("incompatible write-ahead log")

// Replay gives a core again what it had been given.
type Replay struct {
	header   wire.Header
	complete func(wire.Message) wire.Message
	do       func(effect.Job) effect.Done
	from     uint64       // record that it begins with
	jobs     []effect.Job // handed out and not done
	unsaid   Awaited[wire.Digest]
	last     clock.Instant

	decode func([]byte) (*wire.Envelope, error)
	steps  *Steps
	// Where the log has facts: what was said and has not come back, by number, and the next number.
	numbered Awaited[uint64]
	said     uint64
	facts    bool
}

// NewReplay returns a replay for the replica that signs with header; complete is what it adds to its messages before it
// signs them, the same each time; messages in the log are within limits, and their signatures were checked before they
// were recorded; do does a job.
func NewReplay(header wire.Header, complete func(wire.Message) wire.Message, limits wire.Limits,
	do func(effect.Job) effect.Done) *Replay {
	return &Replay{header: header, complete: complete, decode: limits.Decode, do: do, from: 2,
		unsaid: NewAwaited[wire.Digest](), steps: NewSteps(limits), numbered: NewAwaited[uint64](), said: FirstSaid}
}

// After goes on after an image, whose core has to be the one that is given what follows.
func (p *Replay) After(s *Start, k *rules.Kept) {
	p.from, p.last, p.jobs, p.facts = s.From, k.Last, slices.Clone(k.Jobs), s.Rules.Facts
	for i := range k.Unsaid {
		u := &k.Unsaid[i]
		send := effect.Send{To: u.To, Class: u.Class, Msg: u.Message.Msg}
		if !p.facts {
			p.wants(&send)
			continue
		}
		number := p.said - u.Behind
		p.steps.contents[number] = u.Message.Content
		p.awaits(number, &send)
	}
}

// awaits notes a message whose signed copy has not come back.
func (p *Replay) awaits(number uint64, s *effect.Send) {
	s.Draft = &effect.Draft{Number: number}
	p.numbered.Add(number, s)
}

// Facts says that from here on the log has facts. What the core had wanted to say until then has the numbers before the
// first.
func (p *Replay) Facts() {
	if p.facts {
		return
	}
	unsaid := p.unsaid.Sends()
	for i := range unsaid {
		p.awaits(FirstSaid-uint64(len(unsaid)-i), &unsaid[i])
	}
	p.facts, p.jobs, p.unsaid = true, nil, NewAwaited[wire.Digest]()
}

// Reminded takes what the core has said in a step that has facts: first what it introduced, then everything else.
func (p *Replay) Reminded(e *Entry, sends []effect.Send) {
	numbers := append(e.IntroducedAt, e.SaidAt...)
	for i := range sends {
		p.awaits(numbers[i], &sends[i])
		p.said = max(p.said, numbers[i]+1)
	}
}

// SaidSoFar is the number of the next message that the replica says.
func (p *Replay) SaidSoFar() uint64 { return p.said }

// Run gives every recorded input to step, in order, until that returns an error. step gives it to the core and then
// calls Said with what the core wants to send. A message of the replica's own that the core did not want to send in
// this replay is ErrOther. The log is read and decoded beside the steps: a start often shares a machine that others
// keep busy, and two threads get twice the share of one.
func (p *Replay) Run(log storage.Log, step func(Entry) error) error {
	reader := readAhead(log, p.from, p.decode, p.steps)
	defer reader.close()
	for b := range reader.out {
		for i := range b.entries {
			if err := p.give(&b.entries[i], step); err != nil {
				return fmt.Errorf("record %d: %w", b.entries[i].In, err)
			}
		}
		if b.err != nil {
			return b.err
		}
	}
	return nil
}

// give has the next input stepped, after what only a replay of everything before it can add to it.
func (p *Replay) give(e *Entry, step func(Entry) error) error {
	p.last = max(p.last, e.Now)
	if e.Facts != nil {
		if e.Own {
			if _, ok := p.numbered.Take(e.Settles); !ok {
				return fmt.Errorf("%w: it records a %s as this replica's own, but the replica had not produced it",
					errBad, e.Input.Message.Kind)
			}
		}
		return step(*e)
	}
	if e.Own {
		if err := p.own(e.Input.Message); err != nil {
			return err
		}
	}
	if e.job != (wire.Digest{}) {
		done, err := p.work(e.job)
		if err != nil {
			return err
		}
		e.Input.Done = done
	}
	return step(*e)
}

// Said takes what the core wants to send and to have done.
func (p *Replay) Said(sends []effect.Send, jobs []effect.Job) {
	p.jobs = append(p.jobs, jobs...)
	for i := range sends {
		s := &sends[i]
		if s.Msg == nil || !s.To.Has(p.header.Sender) {
			continue
		}
		p.wants(s)
	}
}

// free reports whether a message of this kind binds nobody, and says the same however often it is said, or what is
// newer counts: what the leader's turnaround is, and that another one should lead. Logs of release 1 lack questions of
// peers, from which follows when a core wanted to be stepped, so a replay of them may have measured the leader
// otherwise, and said other things of it.
func free(k wire.Kind) bool { return k == wire.KindTurnaround || k == wire.KindNewLeader }

func (p *Replay) wants(s *effect.Send) {
	if free(s.Msg.Kind()) {
		return // the core says it again by itself
	}
	p.unsaid.Add(wire.NewEnvelope(p.header, p.complete(s.Msg)).Digest, s)
}

// work does the job with a name again.
func (p *Replay) work(name wire.Digest) (*effect.Done, error) {
	for i := range p.jobs {
		if nameOf(&p.jobs[i]) == name {
			done := p.do(p.jobs[i])
			p.jobs = slices.Delete(p.jobs, i, i+1)
			return &done, nil
		}
	}
	return nil, fmt.Errorf("%w: it records the result of a job that this binary would not request", ErrOther)
}

// Undone is what the core wanted to have done, and was not when the log ends.
func (p *Replay) Undone() []effect.Job { return p.jobs }

// own checks that a message of the replica's own was wanted.
func (p *Replay) own(env *wire.Envelope) error {
	if free(env.Kind) {
		return nil
	}
	if _, ok := p.unsaid.Take(env.Digest); !ok {
		return fmt.Errorf("%w: the replica signed a %s that this binary would not sign; start it with the version of "+
			"Prime that wrote the log, and please report this bug", ErrOther, env.Kind)
	}
	return nil
}

// Unsaid is what the core wanted to send, to the replica itself too, and nobody knows whether it left: it has to be
// signed and sent, perhaps again. It says the same as the first time.
func (p *Replay) Unsaid() []effect.Send {
	if p.facts {
		return p.numbered.Sends()
	}
	return p.unsaid.Sends()
}

// Last is the instant of the last input.
func (p *Replay) Last() clock.Instant { return p.last }
