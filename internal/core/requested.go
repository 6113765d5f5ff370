package core

import (
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// RequestPause is the ordered time that must pass after a checkpoint before a request can make the next one due. It
// limits how often a Byzantine replica can make the others write their state.
const RequestPause = 5 * time.Second

// CheckpointOn says which updates request a checkpoint. The answer must depend only on the update, and be the same at
// all replicas.
func (r *Replica) CheckpointOn(requests func(u *wire.Update) bool) { r.requests = requests }

// requested reports whether an ordinal has a checkpoint request that takes effect. A request that comes too early
// leaves no state behind; its origin repeats it.
func (r *Replica) requested(d *effect.Delivery) bool {
	first := uint64(r.since.ordinals) == d.Ordinal
	if r.requests == nil || !first && r.time-r.checkpointed < int64(max(RequestPause, r.cfg.Limits.CheckpointInterval)) {
		return false
	}
	for k := range d.Updates {
		if r.requests(&d.Updates[k]) {
			return true
		}
	}
	return false
}
