package latency

import (
	"cmp"
	"time"

	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/sim/driver"
)

// limits are the terms of the published bound for a plan.
type limits struct {
	inView     time.Duration
	change     time.Duration // for each faulty leader that is replaced
	abstention time.Duration // for a view that ends because a restarted replica abstains
	most       time.Duration // the bound with the highest number of view changes
	recovery   time.Duration // after the plan's outage
}

func newLimits(p *plan, s *driver.Setup) limits {
	c := s.Shared.CoreConfig(driver.LocalSettings(1, p.node, s.Cluster))
	settings := bound.SettingsOf(c)
	settings.BaseRate = capacity.Assess(s.Cluster, p.node.Network).BaseRate
	t := bound.Published(settings, 2*p.links.Slowest(p.group.N())+bound.DiskWait(p.commit))
	l := limits{inView: t.View, change: t.ViewChange, abstention: t.Abstention, most: t.Across(t.MaxViews)}
	if p.outage.kind != noOutage {
		l.recovery, l.most = t.Recovery(p.backlog(s)), l.most+t.Abstention
	}
	return l
}

// backlog describes the work of the replica that returns from the outage. It has missed the clients' load and all that
// Byzantine origins may send, and fetches that at the rate of one peer's link.
func (p *plan) backlog(s *driver.Setup) bound.Outage {
	load := int64(time.Duration(p.payload)*time.Second/p.small) + int64(p.burstRate(s.Wire.UpdateBytes))
	byzantine, history := int64(p.group.F()*s.Cluster.Rates().Origin), int64(p.node.Queues.HistoryBytes)
	missed := (load + byzantine) * p.outage.until.Sub(p.outage.from).Milliseconds() / 1000
	return bound.Outage{MissedBytes: min(missed, history), Checkpoint: p.exhausts() || missed > history,
		Snapshot: p.snapshot, StateBytes: int64(p.stateBytes), Load: load,
		Rate: cmp.Or(p.links.Uplink.Bits, p.links.Link.Rate.Bits) / 8}
}
