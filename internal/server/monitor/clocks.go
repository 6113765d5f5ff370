package monitor

import (
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/health"
)

// farClock is from which difference on people are told that two clocks differ. Clients number their updates by the
// calendar, and one that is ten minutes ahead of the replicas' is refused: a tenth of that leaves time to put a clock
// right before any client notices. No message is under way for as long, and clocks that are kept by NTP are never so
// far apart.
const farClock = time.Minute

// clocks tells people once that a clock is wrong, until it is right again.
type clocks struct {
	log  *slog.Logger
	f    int
	told group.Set // peers that need not be named: they have been, or this machine's own clock was wrong
	own  bool      // people have been told that the clock of this machine is wrong
}

// compare looks at how far peers' clocks are ahead. Each peer says that of itself, so it can only have itself
// suspected; and no f of them together can have this machine's clock, or a peer that agrees with it, taken for wrong.
func (c *clocks) compare(leads []ClockLead) {
	var near, far group.Set
	for _, l := range leads {
		if lead := time.Duration(l.LeadS * float64(time.Second)); lead.Abs() > farClock {
			far = far.With(group.ID(l.Peer))
		} else {
			near = near.With(group.ID(l.Peer))
		}
	}
	for id := range near.All() {
		c.told = c.told.Without(id)
	}
	switch {
	case near.Len() > c.f: // a correct one among them: this machine's clock is right
		c.own = false
	case far.Len() > c.f:
		c.told = c.told.Union(far)
		if !c.own {
			c.own = true
			c.log.Warn("this machine's clock differs by more than a minute from the clocks of other replicas, at least one "+
				"of which is correct; synchronize it with NTP", "replicas", far.String())
		}
		return
	default:
		return // too few are known
	}
	for _, l := range leads {
		if id := group.ID(l.Peer); far.Has(id) && !c.told.Has(id) {
			c.told = c.told.With(id)
			c.log.Warn("a peer's clock differs from the clocks of this machine and of other replicas; synchronize the peer "+
				"with NTP", "replica", id.String(), "ahead_s", l.LeadS)
		}
	}
}

// compareClocks compares this machine's clock with ordered time and with the peers' clocks.
func (m *Monitor) compareClocks() {
	m.ages.expireClocks(time.Now())
	warnings := m.opts.Warnings
	switch lead := m.ages.orderedLead(m.clocks.f).Round(time.Second); {
	case lead > session.Grace:
		warnings.Begin(health.Clock, fmt.Sprintf("the cluster's agreed time is %s ahead of this machine's clock: if "+
			"this clock is wrong, synchronize it with NTP; otherwise clocks were ahead earlier, and until real time catches "+
			"up, records have future timestamps and timeouts based on agreed time take longer", lead))
		return // peers state ordered time in place of their clocks
	case lead < -session.Grace:
		warnings.Begin(health.Clock, fmt.Sprintf("this machine's clock is %s ahead of the cluster's agreed time: check "+
			"NTP on all replicas; if this clock is wrong, one more wrong clock or faulty replica may move agreed time into "+
			"the future, which cannot be undone", -lead))
	default:
		warnings.End(health.Clock)
	}
	m.clocks.compare(m.ages.leads())
}

// OrderedTime is the time of the last executed ordinal, carried forward as by clock.Ordered, in Unix nanoseconds; 0 if
// there is none. It may be a second old.
func (m *Monitor) OrderedTime() int64 { return m.ages.ordered.Load() }

// orderedAt records the ordered time at an instant at which the machine's clock shows wall.
func (a *ages) orderedAt(o clock.Ordered, now clock.Instant, wall int64) {
	a.ordered.Store(o.At(now))
	a.ahead.Store(o.Time - wall)
}

// orderedLead is how far ordered time is ahead of this machine's clock. An ordinal from the past proves nothing,
// because the cluster may be idle or the replica behind. So the other direction is taken from the peers' clocks, as
// ordered time is: the (f+1)-th highest, of at least 2f+1 so that f faulty replicas cannot cause a warning.
func (a *ages) orderedLead(f int) time.Duration {
	if ahead := a.ahead.Load(); ahead > 0 {
		return time.Duration(ahead)
	}
	leads := []int64{0} // this replica's
	for i := range a.clocks {
		if lead := a.clocks[i].lead.Load(); lead != 0 {
			leads = append(leads, lead)
		}
	}
	if len(leads) <= 2*f {
		return 0
	}
	slices.Sort(leads)
	return time.Duration(min(0, leads[len(leads)-1-f]))
}
