package core

import (
	"cmp"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/window"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// A replica that lags drops messages beyond its windows, although a quorum may need its votes for them. So it records
// what it dropped, and requests it again when the window gets there (docs/spec/ordering.md).

// dropped is what has been dropped. It is not persisted: after a restart, retransmission and STATUS make up for it.
type dropped struct {
	ordinals window.Gap
	lanes    []window.Gap // by origin
}

// noteDropped records what a message has beyond a window. Ordering and preordering will drop that.
func (r *Replica) noteDropped(env *wire.Envelope) {
	switch m := env.Msg.(type) {
	case *wire.PreorderRequest:
		r.noteRequest(env.Sender, m.Seq)
	case *wire.PreorderAck:
		for k := range m.Parts {
			r.noteRequest(m.Parts[k].ID.Origin, m.Parts[k].ID.Seq)
		}
	case *wire.Parts:
		for k := range m.List {
			r.noteRequest(m.List[k].ID.Origin, m.List[k].ID.Seq)
		}
	default:
		// The verifier passes on one such message for each quarter of a window, so this one stands for the others.
		size := uint64(ViewWindow(r.cfg.Limits))
		if ordinal, end := wire.OrdinalOf(m), cmp.Or(env.WindowEnd, r.executed()+size); ordinal > end {
			r.dropped.ordinals.Note(end, min(ordinal, ^uint64(0)-size)+size/4)
		}
	}
}

// noteRequest records a number of another origin if it is beyond the window of its lane.
func (r *Replica) noteRequest(origin group.ID, seq uint64) {
	i := origin.Index()
	if end := r.vector[i].Seq + uint64(LaneWindow(r.cfg.Limits)); seq > end && origin != r.cfg.Self {
		r.dropped.lanes[i].Note(end, seq)
	}
}

// requestDropped asks for dropped messages that the windows have reached. It waits while catch-up is bringing the
// whole window anyway.
func (r *Replica) requestDropped(out *effect.Output) {
	size := uint64(ViewWindow(r.cfg.Limits))
	if r.catchup.Suffices() && r.catchup.Target() >= r.executed()+size {
		return
	}
	needed := r.order.Made(r.executed() + 1) // the next ordinal can need all of a lane's window
	if needed == nil {
		needed = r.vector
	}
	for i := range r.dropped.lanes {
		after, last := r.dropped.lanes[i].Due(r.vector[i].Seq, uint64(LaneWindow(r.cfg.Limits)), needed[i].Seq)
		if after < last {
			r.preorder.RequestAgain(group.FromIndex(i), after, last, out)
		}
	}
	after, last := r.dropped.ordinals.Due(r.executed(), size, 0)
	if after == last {
		return
	}
	for after = max(after, r.order.Ordered()); after < last; after += wire.Spacing {
		m := &wire.SegmentAsk{From: after, To: min(after+wire.Spacing, last), Skip: skipAll}
		out.Sends = append(out.Sends, effect.Send{To: r.cfg.Group.Others(r.cfg.Self), Class: wire.Bounded, Msg: m})
	}
}

// skipAll marks a SEGMENT-ASK that wants no requests, but the proposals and votes of its ordinals. Catch-up never skips
// so many, and earlier releases drop the message or answer with a SEGMENT.
const skipAll = 1<<32 - 1

// onSegmentAsk resends the messages of dropped ordinals, or serves catch-up.
func (r *Replica) onSegmentAsk(now clock.Instant, env *wire.Envelope, m *wire.SegmentAsk, out *effect.Output) {
	if m.Skip != skipAll {
		r.catchup.OnSegmentAsk(now, env, historyServer{r}, out)
		return
	}
	if a, before := &r.accounts[env.Sender.Index()].resend, r.Visits(); r.admit(now, env, a, r.windowWork(), out) {
		credit := min(answerBytes-a.bytes, r.credit(now, &a.budget, proofDivisor))
		bytes := r.order.Resend(env.Sender, m.From, m.To, credit, out)
		a.bytes += bytes
		r.spend(now, env.Sender, &a.budget, proofDivisor, bytes)
		r.charge(a, before)
	}
}
