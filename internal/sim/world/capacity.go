package world

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// The latency bound counts from when an origin has capacity for an update (docs/spec/latency-bound.md). This file
// derives that time from the requests that the origin sends and executes. It does not ask the core, so that a core
// that holds updates back without a reason is detected.

// slowRequests is the number of slow signed requests in flight at which an origin may hold back the next one.
const slowRequests = 4

// flowModel follows one origin's requests with signed updates. It excuses more than the core needs in two cases: it
// keeps its latencies across a restart, and a permitted wait also excuses the time that an update waited before it.
type flowModel struct {
	flights   []flight      // not executed, oldest first
	newest    uint64        // the highest sequence number sent
	least     time.Duration // the lowest latency so far; 0 before the first
	slow      bool          // whether the latency of the last executed request indicates a queue
	heldUntil clock.Instant // the last execution that a request may have waited for
}

// flight is a request and the time at which it was first sent.
type flight struct {
	seq  uint64
	sent clock.Instant
}

// sent records the requests among sends, except those that are repeated after a restart.
func (f *flowModel) sent(now clock.Instant, sends []effect.Send) {
	for i := range sends {
		if m, ok := sends[i].Msg.(*wire.PreorderRequest); ok && len(m.Updates) > 0 && m.Seq > f.newest {
			f.newest, f.flights = m.Seq, append(f.flights, flight{m.Seq, now})
		}
	}
}

// holds reports whether flow control may hold back the request seq now.
func (f *flowModel) holds(seq uint64) bool {
	return f.slow && len(f.flights) >= slowRequests && f.flights[slowRequests-1].seq < seq
}

// capacity returns the time from which n had capacity for its request seq, or Never if it has none now.
func (w *world) capacity(n *node, seq uint64) clock.Instant {
	window := uint64(min(preorder.Eager, w.plan.limits.InFlight))
	switch {
	case seq > n.own+window || n.flow.holds(seq):
		return clock.Never
	case seq > window:
		return max(n.flow.heldUntil, n.ownAt[seq-window])
	}
	return n.flow.heldUntil
}

// ownExecuted records that n has executed its own requests up to the number own.
func (w *world) ownExecuted(n *node, own uint64) {
	for ; n.own < own; n.own++ {
		if w.calm.stage != raging {
			n.ownAt[n.own+1] = w.now
		}
	}
	for f := &n.flow; len(f.flights) > 0 && f.flights[0].seq <= own; f.flights = f.flights[1:] {
		if f.holds(f.newest + 1) {
			f.heldUntil = w.now
		}
		latency := max(w.now.Sub(f.flights[0].sent), time.Microsecond)
		f.least = min(cmp.Or(f.least, latency), latency)
		f.slow = w.plan.swell(latency) > max(n.plan.timing.Retransmit/4, 2*f.least)
	}
}
