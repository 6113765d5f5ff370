package kernel

import (
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// NetPlan is what the virtual network does. Loss, duplication, hiccups and cuts end with the storm; latencies and
// reordering stay.
type NetPlan struct {
	LatencyMin, LatencyMax time.Duration // of every message, uniform
	TimelyMax              time.Duration // of TIMELY messages, at most latencyMax
	Loss, Duplicate        float64       // probability per message
	Hiccup                 float64       // probability that a message takes up to hiccupMax instead
	HiccupMax              time.Duration
	FIFO                   bool // keep the order per link and class, as a connection does
	Hold                   bool // messages across a cut wait for its end, as in a queue; otherwise they are lost
	Cuts                   []Cut
	Targets                []Target
}

// Target is a kind of message that some replicas do not get for a while, in most cases.
type Target struct {
	Kind        wire.Kind
	To          group.Set
	Chance      float64
	From, Until clock.Instant
}

// Cut separates side from everybody else for a while. A one-way cut lets messages out of side, but not into it.
type Cut struct {
	From, Until clock.Instant
	Side        group.Set
	OneWay      bool
	Lost        bool // messages across it are lost, whatever netPlan.hold says
}

// Network decides when, how often and whether a message arrives.
type Network struct {
	plan *NetPlan
	rng  *rand.Rand
	last [][]clock.Instant // latest arrival per link and class, if the order is kept
	n    int
}

func NewNetwork(plan *NetPlan, n int, rng *rand.Rand) *Network {
	last := make([][]clock.Instant, wire.Classes+1)
	for class := range last {
		last[class] = make([]clock.Instant, n*n)
	}
	return &Network{plan: plan, rng: rng, last: last, n: n}
}

// Arrivals appends the instants at which a message that departs now reaches to: none if it is lost, two if it is
// doubled.
func (w *Network) Arrivals(out []clock.Instant, departs clock.Instant, from, to group.ID, class wire.Class,
	storm bool) []clock.Instant {
	p := w.plan
	if storm && w.rng.Float64() < p.Loss {
		return out
	}
	copies := 1
	if storm && w.rng.Float64() < p.Duplicate {
		copies = 2
	}
	for range copies {
		at := departs
		if storm {
			until, blocked, lost := w.Blocked(departs, from, to)
			if blocked && (lost || !p.Hold) {
				continue
			}
			at = max(at, until)
		}
		at = at.Add(w.latency(class, storm))
		if p.FIFO {
			last := &w.last[class][from.Index()*w.n+to.Index()]
			at = max(at, *last+1)
			*last = at
		}
		out = append(out, at)
	}
	return out
}

// Missed reports whether a message is one of a target.
func (w *Network) Missed(now clock.Instant, kind wire.Kind, to group.ID) bool {
	for i := range w.plan.Targets {
		t := &w.plan.Targets[i]
		if t.Kind == kind && t.To.Has(to) && t.From <= now && now < t.Until && w.rng.Float64() < t.Chance {
			return true
		}
	}
	return false
}

func (w *Network) latency(class wire.Class, storm bool) time.Duration {
	p := w.plan
	most := p.LatencyMax
	if class == wire.Timely {
		most = p.TimelyMax
	}
	if storm && w.rng.Float64() < p.Hiccup {
		most = p.HiccupMax
	}
	return p.LatencyMin + time.Duration(w.rng.Int64N(int64(most-p.LatencyMin)+1))
}

// Blocked reports whether a cut is between from and to, until when, and whether it loses what it blocks.
func (w *Network) Blocked(now clock.Instant, from, to group.ID) (until clock.Instant, is, lost bool) {
	for i := range w.plan.Cuts {
		c := &w.plan.Cuts[i]
		if now < c.From || now >= c.Until || c.Side.Has(from) == c.Side.Has(to) {
			continue
		}
		if c.OneWay && c.Side.Has(from) {
			continue
		}
		until, is, lost = max(until, c.Until), true, lost || c.Lost
	}
	return until, is, lost
}

// Instant is the plan of a network that delays nothing by itself, but has all the troubles of p.
func (p *NetPlan) Instant() *NetPlan {
	same := *p
	same.LatencyMin, same.LatencyMax, same.TimelyMax = 0, 0, 0
	return &same
}
