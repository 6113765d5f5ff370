package checkpoints

import (
	"time"

	"github.com/primebft/prime/internal/core"
)

// restFactor is how many times the duration of its last checkpoint a replica waits before it requests another. Readers
// can therefore keep it busy with checkpoints for at most a fifth of the time.
const restFactor = 4

// requestPace limits how often a replica requests a checkpoint. The zero value allows a request.
type requestPace struct{ next time.Time }

// written notes a checkpoint, whatever has caused it and whether or not it has succeeded.
func (p *requestPace) written(begun, now time.Time) {
	p.next = now.Add(max(core.RequestPause, restFactor*now.Sub(begun)))
}

// allow reports whether the replica may request a checkpoint now, and counts the request.
func (p *requestPace) allow(now time.Time) bool {
	if now.Before(p.next) {
		return false
	}
	p.next = now.Add(core.RequestPause)
	return true
}

// MayRequest reports whether a checkpoint should be requested for a reader now, and counts the request.
func (s *Service) MayRequest(applied uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return applied > s.keeper.Stable().Ordinal && s.keeper.Wanted() == 0 && s.pace.allow(time.Now())
}

// NeedsRepair reports whether the store has removed damaged checkpoints since this replica's last attempt at one. They
// share blocks, so none may be left, and the next one writes the damaged block anew.
func (s *Service) NeedsRepair() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.store.Losses() != s.repaired
}
