package reply

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
)

// Progress is how far a store has followed the ordered stream.
type Progress struct {
	Ordinal uint64
	Time    int64  // ordered time, Unix nanoseconds; 0 before the first Publish
	Claims  uint64 // of all keys, since the store was created
}

// Span is the outcomes of consecutive whole ordinals.
type Span struct {
	From, To uint64
	Time     int64            // of ordinal To
	Replies  []Reply          // of the executed updates; Refused is 0 or Unknown
	Dropped  []effect.Refusal // updates that were ordered, and are not in the stream
}

// Publish remembers the results of a span, which must not change any more, and notifies their waiters.
func (s *Store) Publish(span Span) {
	calls := s.calls.Get().(*[]call)
	s.mu.Lock()
	if span.From > s.progress.Ordinal+1 {
		s.horizon = max(s.horizon, span.From-1)
	}
	if slices.ContainsFunc(span.Dropped, func(f effect.Refusal) bool { return f.Why == effect.Silent }) {
		s.horizon = max(s.horizon, span.To)
	}
	s.progress.Ordinal, s.progress.Time = span.To, span.Time
	s.put(span.Replies, calls)
	s.refuse(span.To, span.Dropped, calls)
	s.mu.Unlock()
	s.run(calls)
}

// Skip records that the stream continues after a checkpoint, so results up to its ordinal may be missing.
func (s *Store) Skip(ordinal uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress.Ordinal, s.horizon = ordinal, max(s.horizon, ordinal)
}

// Progress returns the store's progress.
func (s *Store) Progress() Progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress
}
