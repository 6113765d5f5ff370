package preorder

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// Learn takes requests that others told, in the order of execution: the next of each lane after what is executed. That they were ordered
// is known, so they are bound; but they have no proofs. One that is here with its proof stays. They need no acknowledgement: whoever
// executed them has acknowledged them.
func (s *State) Learn(requests []*wire.Envelope, out *effect.Output) {
	for _, e := range requests {
		if l, seq, at := s.settleOn(e, out); at != nil {
			l.acked = max(l.acked, seq)
		}
	}
}

// Named takes the offers that the ordinal names which is being executed. Each is the content of its number, whatever
// was acknowledged or bound here.
func (s *State) Named(offers []*wire.Envelope, out *effect.Output) {
	for _, e := range offers {
		if l, seq, at := s.settleOn(e, out); at != nil {
			l.named, at.named = seq, true
		}
	}
}

// settleOn makes a request that was ordered the content of its number. The slot is nil if it is gone.
func (s *State) settleOn(e *wire.Envelope, out *effect.Output) (l *originLog, seq uint64, at *slot) {
	l, seq = &s.lanes[e.Sender.Index()], e.Msg.(*wire.PreorderRequest).Seq
	if at = l.slots.Make(seq); at == nil {
		return l, seq, nil
	}
	l.top = max(l.top, seq)
	if at.request != nil && at.request.Digest != e.Digest {
		if at.proven() && e.Raw != nil {
			out.Evidence = append(out.Evidence, wire.Evidence{First: at.request, Second: e})
		}
		out.Emit(trace.Event{Kind: trace.Healed, Origin: e.Sender, Seq: seq})
		at.request, at.offer = nil, offerUnexamined
	}
	if at.request == nil {
		at.request = e
	}
	at.bound, at.digest = true, e.Digest
	s.rise(e.Sender.Index(), out)
	if e.Sender == s.cfg.Self {
		s.sent = max(s.sent, seq)
	}
	return l, seq, at
}

// proven reports whether the request that is here can be passed on: it has its origin's proof.
func (at *slot) proven() bool { return at.request != nil && at.request.Raw != nil }
