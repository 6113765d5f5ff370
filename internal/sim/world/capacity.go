package world

import (
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
)

// The latency bound counts from when an origin has capacity for an update (docs/spec/latency-bound.md). This file
// derives that time from the requests that the origin executes. It does not ask the core, so that a core
// that holds updates back without a reason is detected.

// capacity returns the time from which n had capacity for its request seq, or Never if it has none now.
func (w *world) capacity(n *node, seq uint64) clock.Instant {
	window := uint64(min(preorder.Eager, w.plan.limits.InFlight))
	switch {
	case seq > n.own+window:
		return clock.Never
	case seq > window:
		return n.ownAt[seq-window]
	}
	return 0
}

// ownExecuted records that n has executed its own requests up to the number own.
func (w *world) ownExecuted(n *node, own uint64) {
	for ; n.own < own; n.own++ {
		if w.calm.stage != raging {
			n.ownAt[n.own+1] = w.now
		}
	}
}
