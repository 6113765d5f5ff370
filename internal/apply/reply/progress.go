package reply

import (
	"slices"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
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
	Revoked  []wire.ClientID  // keys whose replies are missing, although they may have been admitted at the time
}

// Publish remembers the results of a span, which must not change any more, and notifies their subscribers.
func (s *Store) Publish(span Span) {
	calls := s.calls.Get().(*[]call)
	s.mu.Lock()
	if span.From > s.progress.Ordinal+1 {
		s.horizon = max(s.horizon, span.From-1)
	}
	for _, f := range span.Dropped {
		if f.Why == effect.Silent {
			s.noteSilent(f.Client, span.To)
		}
	}
	for _, client := range span.Revoked {
		s.noteSilent(client, span.To)
	}
	s.progress.Ordinal, s.progress.Time = span.To, span.Time
	s.put(span.Replies, calls)
	s.refuse(span.To, span.Dropped, calls)
	s.mu.Unlock()
	s.run(calls)
}

// maxSilent is how many keys have a horizon of their own.
const maxSilent = 256

// keyHorizon is an ordinal after which a key has had no silent update. Such an update uses a number and has no reply.
// Every epoch ends with some, so they must not raise the horizon of other keys.
type keyHorizon struct {
	client  wire.ClientID
	ordinal uint64
}

func (s *Store) noteSilent(client wire.ClientID, ordinal uint64) {
	ordinal = max(ordinal, s.horizonOf(client))
	s.silent = slices.DeleteFunc(s.silent, func(h keyHorizon) bool { return h.client == client })
	if len(s.silent) == maxSilent {
		s.horizon, s.silent = max(s.horizon, s.silent[0].ordinal), s.silent[1:]
	}
	s.silent = append(s.silent, keyHorizon{client, ordinal})
}

// horizonOf returns the ordinal after which the store has the reply of every executed update of a key.
func (s *Store) horizonOf(client wire.ClientID) uint64 {
	for _, h := range s.silent {
		if h.client == client {
			return max(s.horizon, h.ordinal)
		}
	}
	return s.horizon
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
