package core

import (
	"time"

	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/proto/clock"
)

// mostLead is how far a replica's floor may be beyond the ordered time of its own request. It exceeds the lag that a
// leader may give to an offer, or a faulty one could lower the floor with every request.
const mostLead = preorder.TimeLag + time.Second

// keepTime sets the time that this replica states in the step at now: the later of its wall clock and of ordered time
// carried forward. With wall clocks alone, ordered time would stand still once it is ahead of them.
//
// It runs before a live step executes anything, so that now is later than the moment at which r.time was stated. A
// replayed instant does not have that property. Only a time beyond the floor replaces it: an ordinal is executed some
// time after its rows were signed, and that delay must not be lost with every ordinal.
//
// The other replicas lose their floors when they restart. A replica that finds its own request ordered long before its
// floor gives that up too, or no leader could name its offers. A faulty leader cannot cause this without being
// replaced: no request of a correct replica is ordered at a time much earlier than that of its introduction.
func (r *Replica) keepTime(now clock.Instant) {
	floor, own := r.floor.At(now), r.vector[r.cfg.Self.Index()].Seq
	if r.time > floor || own != r.floorSeq && floor-r.time > int64(mostLead) {
		r.floor = clock.Ordered{Time: r.time, Seen: now}
	}
	r.floorSeq = own
	r.preorder.Calendar(r.statedTime(now) - int64(now))
}

// statedTime is the time in this replica's summaries and CLOCKs, in Unix nanoseconds.
func (r *Replica) statedTime(now clock.Instant) int64 {
	return max(r.cfg.Wall+int64(now), r.floor.At(now))
}
