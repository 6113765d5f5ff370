package store

import (
	"log/slog"
	"time"
)

// WarnAfter makes the store log requests whose execution takes longer than d, at a limited rate. Zero, the initial
// value, disables that. Any goroutine may call it.
func (s *Store) WarnAfter(d time.Duration) { s.slow.Store(int64(d)) }

// executeTimed is execute with the warning of WarnAfter. The time has no effect on the state.
func (s *Store) executeTimed(c call, r Request) Outcome {
	limit := time.Duration(s.slow.Load())
	if limit == 0 {
		return s.execute(c, r)
	}
	began := time.Now()
	outcome := s.execute(c, r)
	if took := time.Since(began); took > limit {
		s.warnings.Warn("apply request took too long", slog.Duration("took", took),
			slog.Duration("expected_duration", limit), slog.Int("request_bytes", len(r)),
			slog.Int64("revision", s.View().kv.Rev()))
	}
	return outcome
}
