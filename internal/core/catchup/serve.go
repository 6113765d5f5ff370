package catchup

import (
	"cmp"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
)

// Limits of what one peer is answered.
const (
	MaxLinks     = 1024      // links of an outline: a longer way is caught up in several rounds
	SegmentBytes = 256 << 10 // contents of one segment
	MaxAsks      = 4         // questions of a peer that wait; more are dropped
	ServeBytes   = 1 << 20   // what it is answered in a Fetch interval, and one message more
	leastCharge  = 1 << 10   // bytes that an answer counts at least
)

// History is what answering asks of the core.
type History interface {
	// Held are the first and the last ordinal that can be told; first is one more than last if there is none.
	Held() (first, last uint64)
	// Link is what executing an ordinal left behind: one from Held, or the one before the first.
	Link(ordinal uint64) wire.Digest
	// Ordinal is one of Held with the contents of all its requests. The receiver may change it, but not the requests.
	Ordinal(ordinal uint64) wire.SegmentOrdinal
	// Tell tells a peer how far this replica is.
	Tell(to group.ID, out *effect.Output)
}

// asker is what answering keeps of one peer.
type asker struct {
	credit   int           // bytes that it may still be answered
	refillAt clock.Instant // when credit is full again
	budget   clock.Budget  // of Config.Rate
	asks     []question    // the oldest first, at most MaxAsks
	unsent   time.Duration // see SetUnsent
	answered clock.Instant // when the last segment was sent
}

// question is an OUTLINE-ASK or a SEGMENT-ASK.
type question struct {
	wire.SegmentAsk
	outline bool
}

// OnOutlineAsk handles an OUTLINE-ASK.
func (s *State) OnOutlineAsk(now clock.Instant, env *wire.Envelope, h History, out *effect.Output) {
	m := env.Msg.(*wire.OutlineAsk)
	s.take(now, env.Sender, question{wire.SegmentAsk{From: m.From, To: m.To}, true}, h, out)
}

// OnSegmentAsk handles a SEGMENT-ASK.
func (s *State) OnSegmentAsk(now clock.Instant, env *wire.Envelope, h History, out *effect.Output) {
	s.take(now, env.Sender, question{*env.Msg.(*wire.SegmentAsk), false}, h, out)
}

// take answers a question, now or when its sender has credit again, if what it is about is held here.
func (s *State) take(now clock.Instant, from group.ID, q question, h History, out *effect.Output) {
	a := &s.askers[from.Index()]
	switch first, last := h.Held(); {
	case from == s.cfg.Self || slices.Contains(a.asks, q):
		return
	case q.From+1 < first:
		out.Emit(trace.Event{Kind: trace.OutOfHistory, Peer: from, Ordinal: q.From + 1})
		return
	case q.To > last:
		drop(out, from, "asks for what is not executed here")
		return
	case len(a.asks) == MaxAsks:
		drop(out, from, "asks faster than is answered")
		return
	}
	a.asks = append(a.asks, q)
	s.answer(now, from, h, out)
}

// Serve answers what waited for credit.
func (s *State) Serve(now clock.Instant, h History, out *effect.Output) {
	for i := range s.askers {
		if len(s.askers[i].asks) > 0 {
			s.answer(now, group.FromIndex(i), h, out)
		}
	}
}

// answer answers a peer's questions as far as its credit goes. While it asks it hears how far this replica is, once in a Fetch interval, so
// that its next round reaches as far.
func (s *State) answer(now clock.Instant, to group.ID, h History, out *effect.Output) {
	a := &s.askers[to.Index()]
	if now >= a.refillAt {
		a.credit, a.refillAt = ServeBytes, now.Add(s.cfg.Fetch)
		h.Tell(to, out)
	}
	for len(a.asks) > 0 && a.credit > 0 {
		if a.budget.Left(now, s.cfg.Rate) == 0 {
			return
		}
		q := a.asks[0]
		if !q.outline && now < a.answered.Add(a.unsent) {
			a.credit = 0 // until the next Fetch interval
			return
		}
		if a.asks = a.asks[1:]; len(a.asks) == 0 {
			a.asks = nil
		}
		if first, _ := h.Held(); q.From+1 < first {
			continue // it was collected meanwhile
		}
		send := effect.Send{To: group.SetOf(to), Class: wire.Recon}
		if q.outline {
			m := outline(q.From, q.To, h)
			if send.Msg = m; a.unsent > 0 {
				send.Class = wire.Bounded // or it would arrive after the peer has begun another round
			}
			a.credit -= max(leastCharge, len(m.Links)*len(wire.Digest{}))
		} else {
			m, bytes := told(&q.SegmentAsk, h, s.segmentBytes())
			send.Msg, a.answered = m, now
			a.credit -= max(leastCharge, bytes)
		}
		s.Spend(now, to, wire.FrameSize(send.Msg))
		out.Sends = append(out.Sends, send)
	}
}

// SetUnsent reports the age of the queue in which answers to a peer wait; 0 unless it stands. A segment then waits
// until the previous one has left, so that a question that is repeated meanwhile is answered only once.
func (s *State) SetUnsent(peer group.ID, age time.Duration) { s.askers[peer.Index()].unsent = age }

// Spend charges an answer of any kind to a peer's budget. Catch-up uses only the rate that other answers leave.
func (s *State) Spend(now clock.Instant, peer group.ID, bytes int) {
	s.askers[peer.Index()].budget.Spend(now, s.cfg.Rate, bytes)
}

// Grew credits every peer with a share of the bytes that the history has gained. At least f+k+1 correct replicas do
// the same, so a peer gains on the cluster at the full rate, whatever the load.
func (s *State) Grew(bytes int) {
	for i := range s.askers {
		s.askers[i].budget.Refund(s.cfg.Rate, bytes/s.cfg.Group.Rank())
	}
}

// segmentBytes limits a segment to a quarter of a second at the rate. It must be equal at all replicas, because a
// segment that one of them has begun can be completed by another.
func (s *State) segmentBytes() int {
	return min(SegmentBytes, cmp.Or(s.cfg.Rate.PerSecond/4, SegmentBytes))
}

// serveDeadline is when a question that waits can be answered.
func (s *State) serveDeadline() clock.Instant {
	first := clock.Never
	for i := range s.askers {
		if a := &s.askers[i]; len(a.asks) > 0 && a.credit > 0 {
			first = min(first, a.budget.Next(s.cfg.Rate))
		} else if len(a.asks) > 0 {
			first = min(first, a.refillAt)
		}
	}
	return first
}

// outline is the links on a way that is held here.
func outline(from, to uint64, h History) *wire.Outline {
	m := &wire.Outline{From: from, To: to, Links: make([]wire.Digest, wire.Links(from, to))}
	for k := range m.Links {
		m.Links[k] = h.Link(end(from, to, k))
	}
	return m
}

// end is the ordinal of the k-th link of an outline.
func end(from, to uint64, k int) uint64 {
	return min((from/wire.Spacing+1+uint64(k))*wire.Spacing, to)
}

// told is the answer to a SEGMENT-ASK for what is held here, and its bytes, about. Requests that were
// collected for it and trimmed off count too.
func told(q *wire.SegmentAsk, h History, limit int) (m *wire.Segment, bytes int) {
	m = &wire.Segment{From: q.From, To: q.To, Before: h.Link(q.From)}
	for o := q.From + 1; o <= q.To; o++ {
		ordinal := h.Ordinal(o)
		m.Ordinals = append(m.Ordinals, ordinal)
		bytes += len(ordinal.Requests) * len(wire.Digest{})
	}
	return m, max(bytes, m.Trim(q.Skip, limit, h.Link))
}

func drop(out *effect.Output, from group.ID, why trace.Reason) {
	out.Emit(trace.Event{Kind: trace.Dropped, Peer: from, Reason: why})
}

// Resume goes on with another interval, after this replica was away.
func (s *State) Resume(fetch time.Duration) {
	s.cfg.Fetch = fetch
	s.abandon()
}
