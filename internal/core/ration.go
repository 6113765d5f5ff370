package core

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// The cluster's rates know nothing of the application, and a Byzantine origin has no admission control. So every origin
// has the same limit on its updates per second, which follows the application's speed and backlog. An origin that wants
// less is not affected, and no limit outlasts the backlog (docs/adr/0097-charged-work.md). Rations only delay votes, so
// they are not logged.

// These keep the cluster going after a few calls that took unusually long.
const (
	slowestUpdate = 100 * time.Millisecond
	leastBurst    = 64 // updates
)

// SetLoad says how busy the application is. It takes effect with the next step.
func (r *Replica) SetLoad(load clock.Load) { r.load = load }

// ration adapts the origins' shares to the load.
func (r *Replica) ration(now clock.Instant) {
	if r.load == r.rationed || !feature.ChargedWork.In(r.cfg.Rules) {
		return
	}
	r.rationed = r.load
	share := r.share(r.load)
	r.preorder.Ration(now, share)
	r.order.Ration(now, share)
}

// share returns the limit of each origin: twice the application's speed without a backlog, its speed at a backlog of
// one horizon, and then less with the square of the backlog, down to 1/2n. It never reaches zero, so an application
// that hangs does not stop the votes.
func (r *Replica) share(load clock.Load) clock.Share {
	if load.PerUpdate <= 0 {
		return clock.Share{}
	}
	const one = 64 // fixed-point unit
	g, each := r.cfg.Group, min(load.PerUpdate, slowestUpdate)
	horizon := max(r.cfg.Timing.Retransmit+4*load.PerCall, one)
	backlog := min(load.PerUpdate*time.Duration(load.Waiting)/(horizon/one), one*one)
	factor := min(max(backlog*backlog/one, one/2), time.Duration(2*g.N())*one)
	burst := max(int(min(horizon/each, 1<<30)), leastBurst)
	return clock.Share{Interval: each * factor / one, Burst: burst, Batch: wire.MaxBatchUpdates, Surcharge: 4 * g.F()}
}
