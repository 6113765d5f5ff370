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

// The pause after a failed repair doubles between these limits, because each request costs all replicas a checkpoint.
const leastRepairPause, mostRepairPause = 5 * time.Second, 5 * time.Minute

// repair is the progress in replacing damaged checkpoints.
type repair struct {
	losses uint64 // snapshot.Store.Losses at the last successful checkpoint
	pause  time.Duration
	next   time.Time
}

// noteRepair records the effect of an attempt at a checkpoint on NeedsRepair. The caller holds mu.
func (s *Service) noteRepair(ordinal uint64, err error) {
	switch r, losses := &s.repair, s.store.Losses(); {
	case err == nil && s.Has(ordinal):
		*r = repair{losses: losses}
	case losses != r.losses:
		r.pause = min(max(2*r.pause, leastRepairPause), mostRepairPause)
		r.next = time.Now().Add(r.pause)
	}
}

// NeedsRepair reports whether the store has found damage since this replica's last successful checkpoint, and another
// attempt is due. Checkpoints share blocks, so none may be left, and the next one rewrites the damaged blocks.
func (s *Service) NeedsRepair() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.store.Losses() != s.repair.losses && !time.Now().Before(s.repair.next)
}
