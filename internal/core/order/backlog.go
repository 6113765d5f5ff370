package order

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// MostTransit is the longest wait for a large proposal that a vote has overtaken.
const MostTransit = clock.Patience / 2

const (
	// busyBytes is the size from which an offer shows that its origin is busy.
	busyBytes = 4 << 10
	// busyOrdinals is for how many ordinals it does so.
	busyOrdinals = 8
)

// backlog delays the RECALL of a proposal that is probably in transit, or waits unread at this replica. It is not
// logged.
type backlog struct {
	unread   time.Duration // see SetUnread
	ordering time.Duration // see SetOrdering
	transit  time.Duration // see estimateTransit
	deferred clock.Instant // when the oldest ordinal with a delayed RECALL was first seen; 0 if there is none

	recent [busyOrdinals]largeOffers // of the last accepted proposals, by ordinal
}

// largeOffers describes the offers of one proposal that have at least busyBytes.
type largeOffers struct {
	origins group.Set
	bytes   int
}

// SetUnread reports how long the proposals and votes of a stable peer have waited unread; 0 without a standing queue.
func (s *State) SetUnread(age time.Duration) { s.backlog.unread = age }

// SetOrdering reports how long both rounds of votes take.
func (s *State) SetOrdering(took time.Duration) { s.backlog.ordering = took }

// estimateTransit is called with the offers of each accepted proposal. Votes often overtake a large proposal, and a
// RECALL would then bring up to f+k+1 needless copies (docs/spec/latency-bound.md).
//
// A Byzantine leader can add this wait to the time of the votes, from which its own limit follows. The wait is
// therefore only half of that time, and needs a busy origin that is correct if the leader is not.
func (s *State) estimateTransit(offers []*wire.Envelope) {
	b, last := &s.backlog, largeOffers{}
	for _, e := range offers {
		if len(e.Raw) >= busyBytes {
			last = largeOffers{last.origins.With(e.Sender), last.bytes + len(e.Raw)}
		}
	}
	b.recent[s.accepted%busyOrdinals] = last
	busy, bytes := group.SetOf(s.Leader()), 0
	for _, o := range b.recent {
		busy, bytes = busy|o.origins, max(bytes, o.bytes)
	}
	if b.transit = 0; bytes > 0 && s.cfg.Rates.Bytes > 0 && busy.Len() >= s.cfg.Group.OneCorrect() {
		b.transit = min(b.ordering/2+s.cfg.Rates.ByteCost(bytes), max(MostTransit, s.cfg.Transit))
	}
}

// wait returns how long after the first news of an ordinal its proposal is recalled.
func (b *backlog) wait() time.Duration { return max(b.unread, b.transit) }

// defers reports whether it is too early to recall the proposal of an ordinal, and records it if so.
func (b *backlog) defers(now clock.Instant, at *slot) bool {
	if b.wait() == 0 || now >= at.seen.Add(b.wait()) {
		return false
	}
	b.deferred = min(cmp.Or(b.deferred, at.seen), at.seen)
	return true
}

// DeferredAt returns when AskDeferred has something to do.
func (s *State) DeferredAt() clock.Instant {
	if b := &s.backlog; b.deferred != 0 {
		return b.deferred.Add(b.wait())
	}
	return clock.Never
}

// AskDeferred recalls the proposals that were not in the backlog after all.
func (s *State) AskDeferred(now clock.Instant, out *effect.Output) {
	if now < s.DeferredAt() {
		return
	}
	s.backlog.deferred = 0
	for o := s.executed + 1; o <= s.farthest(); o++ {
		if at := s.slots.At(o); at != nil {
			s.askVoters(now, at, out)
		}
	}
}
