package core

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
)

// The cluster's rates know nothing of the application, and a Byzantine origin has no admission control. So every origin
// has the same limit on its updates per second, which follows the application's speed and backlog. An origin that wants
// less is not affected, and no limit outlasts the backlog (docs/adr/0069-rates.md). Rations only delay votes, so
// they are not logged.

// These keep the cluster going after a few calls that took unusually long.
const (
	slowestUpdate = 100 * time.Millisecond
	leastBurst    = 64 // updates
)

// leastHorizon exceeds the backlog that admission control allows at one site. A shorter horizon would move the queue of
// a correct origin behind its fair queue, where light clients cannot overtake.
const leastHorizon = time.Second

// SetLoad says how busy the application is. It takes effect with the next step.
func (r *Replica) SetLoad(load clock.Load) { r.load = load }

// ration adapts the origins' shares to the load.
func (r *Replica) ration(now clock.Instant) {
	if r.load == r.rationed || !feature.ChargedWork.In(r.cfg.Rules) {
		return
	}
	r.rationed = r.load
	r.preorder.Ration(now, r.share(r.load, 2*r.cfg.Group.N()))
	// Inlined requests keep more, because a correct leader does not know the backlogs of its peers.
	r.order.Ration(now, r.share(r.load, 2*max(1, r.cfg.Group.F())))
}

// longestFixedTime limits the fixed time of a call that extends the horizon.
const longestFixedTime = 2 * time.Second

// share returns the limit of each origin: twice the application's speed without a backlog, its speed at a backlog of
// one horizon, and then less with the backlog's fourth power, down to 1/divisor. It never reaches zero, so an
// application that hangs does not stop the votes.
func (r *Replica) share(load clock.Load, divisor int) clock.Share {
	if load.PerUpdate <= 0 {
		return clock.Share{}
	}
	const one = 64 // fixed-point unit
	g, each := r.cfg.Group, min(load.PerUpdate, slowestUpdate)
	// An origin can imitate a fixed time with one expensive update in each call, and must not raise its burst without end.
	horizon := max(r.cfg.Timing.Retransmit, leastHorizon) + 4*min(load.PerCall, longestFixedTime)
	backlog := min(load.PerUpdate*time.Duration(load.Waiting)/(horizon/one), one*one)
	square := backlog * backlog / one
	factor := min(max(square*square/one, one/2), time.Duration(divisor)*one)
	burst := max(int(min(horizon/each, 1<<30)), leastBurst)
	return clock.Share{Interval: min(each*factor/one, slowestUpdate), Burst: burst,
		Batch: wire.MaxBatchUpdates, Surcharge: 4 * g.F()}
}
