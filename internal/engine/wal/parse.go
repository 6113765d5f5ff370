package wal

import (
	"bytes"
	"fmt"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Steps reads records of steps, one after the other.
type Steps struct {
	limits   wire.Limits
	said     uint64                         // how many messages the replica has said so far
	contents map[uint64][]byte              // of those whose signed copies have not come back, by number
	told     map[wire.Digest]*wire.Envelope // requests of ordinals that the next step was told
	skim     bool                           // messages are skipped
}

// FirstSaid is the number of the first message that a log says that the replica said, or that comes after an image:
// what was said before has lower numbers.
const FirstSaid = 1 << 32

// NewSteps returns a reader for a log that begins with steps.
func NewSteps(limits wire.Limits) *Steps {
	return &Steps{limits: limits, said: FirstSaid, contents: map[uint64][]byte{}, told: map[wire.Digest]*wire.Envelope{}}
}

// Parse gives every step of a record to each. Any bytes give steps or an error.
func (s *Steps) Parse(b []byte, each func(Entry) error) error {
	r := reader{b: b}
	now := r.fixed()
	var last *Entry // to which facts belong that follow
	give := func() error {
		e := last
		if last = nil; e == nil || r.err != nil {
			return r.err
		}
		return each(*e)
	}
	for len(r.b) > 0 && r.err == nil {
		kind := r.bytes(1)[0]
		if s.skim && (kind == factContent || kind == factSaid) {
			r.data()
			continue
		}
		if kind == factContent { // for the next step
			if err := give(); err != nil {
				return err
			}
			e, err := s.limits.Unproven(bytes.Clone(r.data()))
			if err != nil {
				return fmt.Errorf("%w: %w", errBad, err)
			}
			s.told[e.Digest] = e
			continue
		}
		if kind >= factSaid {
			if last == nil {
				return errBad
			}
			if err := s.fact(kind, &r, last); err != nil {
				return err
			}
			continue
		}
		if err := give(); err != nil {
			return err
		}
		if now += r.varint(); r.err != nil || now > uint64(clock.Never)/2 {
			return errBad
		}
		last = &Entry{Now: clock.Instant(now), Facts: new(core.Facts)}
		if err := s.input(kind, &r, last); err != nil {
			return err
		}
	}
	return give()
}

func (s *Steps) input(kind byte, r *reader, e *Entry) error {
	in := &e.Input
	switch kind {
	case stepNothing:
	case stepMessage, stepOwn, stepOwnWhole:
		return s.message(kind, r, e)
	case stepSubmit:
		count := r.varint()
		if count == 0 || count > uint64(len(r.b)) {
			return errBad
		}
		for range count {
			in.Submit = append(in.Submit, r.update())
		}
	case stepCheckpointed:
		in.Checkpointed = &core.Checkpointed{Ordinal: r.varint()}
		copy(in.Checkpointed.Digest[:], r.bytes(uint64(len(wire.Digest{}))))
	case stepRestored:
		state, err := effect.ParseState(bytes.Clone(r.data()), 0)
		if err != nil {
			return fmt.Errorf("%w: %w", errBad, err)
		}
		in.Restored = state
	case stepTransfer:
		in.Transfer = true
	case stepResumed, stepRevived:
		in.Resumed = &core.Resumed{Wall: int64(r.varint()), Unclean: kind == stepRevived}
	case stepStopped:
		e.Stopped = true
	default:
		return errBad
	}
	return r.err
}

// message reads a signed message.
func (s *Steps) message(kind byte, r *reader, e *Entry) error {
	var raw []byte
	if kind != stepMessage {
		e.Own, e.Settles = true, s.said-r.varint()
	}
	switch content := s.contents[e.Settles]; {
	case s.skim:
		r.data()
		return r.err
	case kind != stepOwn:
		raw = bytes.Clone(r.data()) // it stays, and the record does not
	case content == nil:
		return errBad
	default:
		raw = wire.Signed(content, r.data())
	}
	delete(s.contents, e.Settles)
	if r.err != nil {
		return r.err
	}
	env, err := s.limits.Decode(raw)
	if err != nil {
		return fmt.Errorf("%w: %w", errBad, err)
	}
	e.Input.Message = env
	return nil
}

func (s *Steps) fact(kind byte, r *reader, e *Entry) error {
	f := e.Facts
	switch kind {
	case factSaid:
		content := bytes.Clone(r.data())
		env, err := s.limits.Said(content)
		if err != nil {
			return fmt.Errorf("%w: %w", errBad, err)
		}
		s.contents[s.said] = content
		f.Said, e.SaidAt = append(f.Said, env.Msg), append(e.SaidAt, s.said)
		s.said++
	case factIntroduced:
		i := preorder.Introduced{Seq: r.varint(), Updates: r.int(), Transfer: r.varint() == 1}
		f.Introduced, e.IntroducedAt = append(f.Introduced, i), append(e.IntroducedAt, s.said)
		s.said++
	case factOffered:
		if len(f.Introduced) == 0 {
			return errBad
		}
		f.Introduced[len(f.Introduced)-1].NotBefore = int64(r.varint())
	case factTold:
		return s.ordinal(r, f)
	case factConvicted:
		env, err := s.limits.Said(bytes.Clone(r.data()))
		if err != nil || env.Kind != wire.KindEvidence {
			return fmt.Errorf("%w: %w", errBad, err)
		}
		f.Convicted = append(f.Convicted, *env.Msg.(*wire.Evidence))
	case factExecuted:
		f.Executed = r.int()
	case factMet:
		f.Met = group.Set(r.varint())
		if f.Met>>s.limits.N != 0 {
			return errBad
		}
	default:
		return errBad
	}
	return r.err
}

// ordinal reads an ordinal that others told.
func (s *Steps) ordinal(r *reader, f *core.Facts) error {
	t := effect.Told{Number: r.varint()}
	t.Time, t.Eligible = int64(r.varint()), make(wire.Vector, s.limits.N)
	for i := range t.Eligible {
		t.Eligible[i] = wire.Position{Incarnation: uint32(r.varint()), Seq: r.varint()}
	}
	count := r.varint()
	if count > uint64(len(r.b)/len(wire.Digest{})) {
		return errBad
	}
	for range count {
		var request wire.SegmentRequest
		copy(request.Digest[:], r.bytes(uint64(len(request.Digest))))
		if request.Request = s.told[request.Digest]; request.Request == nil && !s.skim {
			return errBad
		}
		t.Requests = append(t.Requests, request)
	}
	if f.Told = append(f.Told, t); r.err == nil {
		for i := range t.Requests {
			delete(s.told, t.Requests[i].Digest)
		}
	}
	return r.err
}

// data is bytes with their length before them.
func (r *reader) data() []byte { return r.bytes(r.varint()) }

// int is a number of things in memory.
func (r *reader) int() int {
	if v := r.varint(); v <= 1<<31 {
		return int(v)
	}
	r.b, r.err = nil, errBad
	return 0
}
