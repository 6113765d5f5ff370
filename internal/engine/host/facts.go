package host

import (
	"slices"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// before is how much of the output there was before a step.
type before struct{ sends, deliver, evidence, refused, told int }

func (h *Host) before() before {
	o := &h.out
	return before{len(o.Sends), len(o.Deliver), len(o.Evidence), len(o.Refused), len(o.Told)}
}

// remember hands what the core has just done to the journal; by is the peer that brought the input, 0 if none did, and
// own what is known of a message of the replica's own.
func (h *Host) remember(in core.Input, b before, by group.ID, own *effect.Draft) {
	j := h.journal
	if j == nil {
		return
	}
	j.wants(h.out.Sends[b.sends:])
	if !j.rules.Facts {
		in.Submit = without(in.Submit, h.out.Refused[b.refused:])
		j.input(h.now, in, h.out.Known, by)
		return
	}
	j.inputs = append(j.inputs, given{}) // filled in place: there are many, and they are large
	step := &j.inputs[len(j.inputs)-1].step
	step.Now, step.Input, step.Known, step.Own, step.Met = h.now, in, h.out.Known, own, h.out.Met
	bytes := h.fill(step, b)
	if step.Empty() && !h.promised(b) { // a start has nothing to learn from it
		*step, j.inputs = wal.Step{}, j.inputs[:len(j.inputs)-1]
		return
	}
	if own != nil {
		step.Behind = j.said - uint64(len(step.Said)) - own.Number
	}
	if j.log.Seen != nil {
		j.log.Seen(step)
	}
	j.count(bytes, by)
}

// promised reports whether a step has led to a message that waits for a commit with that step. Where idle replicas are
// quiet, a PONG waits for none of its own.
func (h *Host) promised(b before) bool {
	quiet := feature.IdleReplicas.In(h.cfg.Rules.Number)
	return slices.ContainsFunc(h.out.Sends[b.sends:], func(s effect.Send) bool {
		return s.Msg != nil && wal.Binding(s.Msg.Kind()) && !(quiet && s.Msg.Kind() == wire.KindPong)
	})
}

// fill puts into a step what the log has of it, and returns about how many bytes that takes.
func (h *Host) fill(s *wal.Step, b before) (bytes int) {
	out, in := &h.out, &s.Input
	bytes = inputOverhead
	switch {
	case in.Done != nil: // nothing of a job is remembered but a request that came together
		*in = core.Input{Message: in.Done.Joined}
	case len(in.Submit) > 0:
		in.Submit = slices.Clone(out.Took)
		for i := range in.Submit {
			bytes += updateOverhead + len(in.Submit[i].Payload)
		}
	}
	switch m := in.Message; {
	case m == nil:
	case s.Own == nil && s.Known:
		in.Message = nil // only its instant is remembered
	case s.Own == nil && mostlyKnown(m, len(out.Tallied)):
		ack := &wire.PreorderAck{Incarnations: wire.HashIncarnations(m.Epoch, h.cfg.Core.Incarnations)}
		ack.Parts = slices.Clone(out.Tallied)
		in.Message = wire.NewEnvelope(m.Header, ack)
		in.Message.Finish(wire.Proof{})
		bytes += len(in.Message.Raw)
	default:
		bytes += len(m.Raw)
	}
	j := h.journal
	first := len(j.saying)
	for i := b.sends; i < len(out.Sends); i++ {
		if out.Sends[i].Draft != nil {
			j.saying = append(j.saying, out.Sends[i])
		}
	}
	s.Said = j.saying[first:len(j.saying):len(j.saying)]
	bytes += inputOverhead * len(s.Said)
	for i := b.deliver; i < len(out.Deliver); i++ {
		if out.Deliver[i].Jump == nil {
			s.Executed++
		}
	}
	for _, e := range out.Evidence[b.evidence:] {
		if e.First.Kind == wire.KindPart {
			s.Convicted = append(s.Convicted, e)
		}
	}
	if len(out.Told) > b.told {
		s.Told = slices.Clone(out.Told[b.told:])
	}
	for i := range s.Told {
		for _, r := range s.Told[i].Requests {
			bytes += len(r.Request.Content)
		}
	}
	return bytes
}

// mostlyKnown reports whether a message is logged as a PO-ACK of only its new acknowledgements, which replays to the
// same state. Otherwise a peer could make each acknowledgement cost a message of the largest size.
func mostlyKnown(env *wire.Envelope, tallied int) bool {
	if m, ok := env.Msg.(*wire.PreorderAck); ok {
		return tallied > 0 && 2*tallied < len(m.Parts)
	}
	return tallied > 0 && env.Kind == wire.KindPart
}
