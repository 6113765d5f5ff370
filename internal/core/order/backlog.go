package order

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
)

// backlog delays the RECALL of a proposal that may be waiting unread at this replica. It is not logged.
type backlog struct {
	unread   time.Duration // see SetUnread
	deferred clock.Instant // when the oldest ordinal with a delayed RECALL was first seen; 0 if there is none
}

// SetUnread reports how long the proposals and votes of a stable peer have waited unread; 0 without a standing queue.
func (s *State) SetUnread(age time.Duration) { s.backlog.unread = age }

// defers reports whether messages are unread that arrived before an ordinal was first seen, and records it if so.
func (b *backlog) defers(now clock.Instant, at *slot) bool {
	if b.unread == 0 || now >= at.seen.Add(b.unread) {
		return false
	}
	b.deferred = min(cmp.Or(b.deferred, at.seen), at.seen)
	return true
}

// DeferredAt returns when AskDeferred has something to do.
func (s *State) DeferredAt() clock.Instant {
	if b := &s.backlog; b.deferred != 0 {
		return b.deferred.Add(b.unread)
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
