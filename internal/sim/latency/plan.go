package latency

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// plan is everything that a seed decides, apart from the adversary's strategy.
type plan struct {
	site
	group     group.Group
	byzantine group.Set
	slow      group.ID      // the replica with one core, not two; 0: none at a light load, otherwise all
	commit    time.Duration // longest WAL commit
	snapshot  time.Duration // longest time to write a checkpoint
	outage    outage
	load      loadKind
	payload   int  // of the small updates
	secure    bool // the cluster has the default settings of prime init
}

// site is a preset, its network, and a light load.
type site struct {
	node       config.Node
	links      wan.Profile
	length     time.Duration // of the load
	trial      time.Duration // the same for one run of a search
	small      time.Duration // mean interval between small updates, in the whole cluster
	large      time.Duration // interval between bursts of updates of the maximum size
	burst      int           // updates in such a burst
	stateBytes int           // that a state transfer sends
}

func lanSite() site {
	links, _ := wan.Preset("lan")
	return site{node: config.LAN(), links: links, length: 10 * time.Second, trial: 3 * time.Second,
		small: 4 * time.Millisecond, large: 250 * time.Millisecond, burst: 4, stateBytes: 4 << 20}
}

// localSite has the links and the load of lanSite. The replicas do not compete for CPUs, as they would on one machine.
func localSite(replicas int) site {
	s := lanSite()
	s.node, _ = config.PresetLocal.NodeFor(replicas)
	return s
}

// wanSite has bursts of one update, because a correct replica of this preset puts no more into a request.
func wanSite() site {
	links, _ := wan.Preset("us-wide")
	return site{node: config.WAN(), links: links, length: 5 * time.Minute, trial: 30 * time.Second,
		small: 100 * time.Millisecond, large: 4 * time.Second, burst: 1, stateBytes: 256 << 10}
}

// outage is the time during which one correct replica is down.
type outage struct {
	kind        outageKind
	replica     group.ID
	from, until clock.Instant
}

type outageKind uint8

const (
	noOutage   outageKind = iota
	restart               // an orderly shutdown
	powerLoss             // unsynced writes are lost, and the replica abstains afterwards
	longOutage            // like restart; the others may meanwhile execute more than their history (see exhausts)
	outageKinds
)

func (k outageKind) String() string {
	return [...]string{"no outage", "restart", "power loss", "long outage"}[k]
}

// Random streams of a seed.
const (
	planStream = iota + 1
	strategyStream
	loadStream
	taskStream
	replicaStream // plus the replica's number
)

// cycle is the number of seeds that cover all combinations of preset, size, the adversary's role and scenario.
const cycle = 144

// selectCluster returns a seed's site and group, and its scenario. Scenarios 0 to 3 are the kinds of outage at a light
// load, 4 and 5 are the published loads, and 6 and 7 add an outage to those. The first 96 seeds of a cycle alternate
// between the presets wan and lan, and the others have the preset local.
func selectCluster(seed uint64) (s site, g group.Group, scenario uint64) {
	groups := [...]group.Group{group.MustNew(1, 0), group.MustNew(1, 1), group.MustNew(2, 0)}
	i := (seed - 1) % cycle / 2 // both roles have the same cluster
	if i < 48 {
		return [...]func() site{wanSite, lanSite}[i%2](), groups[i/2%3], i / 6
	}
	g = groups[i%3]
	return localSite(g.N()), g, (i - 48) / 3
}

// newPlan returns the plan of a seed. The adversary leads the first views if the seed is even. A length of 0 selects
// the default.
func newPlan(seed uint64, length time.Duration) *plan {
	i, rng := seed-1, cluster.Stream(seed, planStream)
	site, g, scenario := selectCluster(seed)
	p := &plan{site: site, group: g, secure: driver.DefaultSeed(seed)}
	for j := range p.group.F() {
		p.byzantine = p.byzantine.With([...]group.ID{group.ID(p.group.N() - j), p.group.Leader(uint64(j) + 1)}[i%2])
	}
	correct := slices.Collect(p.correct().All())
	p.slow = kernel.Choose(rng, 0, kernel.Choose(rng, correct...))
	p.commit = kernel.Choose(rng, 200*time.Microsecond, time.Millisecond, 4*time.Millisecond)
	p.snapshot = kernel.Choose(rng, 10*time.Millisecond, 100*time.Millisecond, 500*time.Millisecond)
	p.load, p.payload, p.outage.kind = lightLoad, smallBytes, outageKind(scenario)
	if scenario >= uint64(outageKinds) {
		p.load = [...]loadKind{defaultRates, fittedRates}[scenario%2]
		p.outage.kind = [...]outageKind{noOutage, kernel.Choose(rng, restart, powerLoss)}[scenario/2%2]
		p.length, p.trial = p.length*3/10, p.trial/2 // a second of this load costs as much as many of the light one
	}
	if p.outage.kind == noOutage {
		p.length = cmp.Or(length, p.length)
		return p
	}
	if p.length = max(p.length, 20*time.Second); p.exhausts() { // the load must outlast the recovery time
		p.length = 30 * time.Second
	}
	p.trial, p.length = min(p.length, 90*time.Second), cmp.Or(length, p.length)
	down := p.length * time.Duration(1+rng.IntN(8)) / 400
	if p.outage.kind == longOutage {
		down = min(p.length/4, 8*p.node.Timing.Retransmit)
	}
	from := clock.Instant(p.length * time.Duration(3+rng.IntN(12)) / 100)
	p.outage.replica, p.outage.from, p.outage.until = kernel.Choose(rng, correct...), from, from.Add(down)
	return p
}

func (p *plan) correct() group.Set { return p.group.All().Minus(p.byzantine) }

// leads reports whether the adversary leads the first view.
func (p *plan) leads() bool { return p.byzantine.Has(p.group.Leader(1)) }

// exhausts reports whether the outage comes with a load that exceeds the history. Wide-area links would need most of a
// run to carry that much.
func (p *plan) exhausts() bool {
	return p.outage.kind == longOutage && p.node.Preset != config.PresetWAN
}

func (p *plan) String() string {
	role := "origin"
	if p.leads() {
		role = "leader"
	}
	text := fmt.Sprintf("%s, n = %d, Byzantine %s, %s, %s", p.node.Preset, p.group.N(), role, p.outage.kind, p.load)
	if p.secure {
		text += ", secure"
	}
	return text
}

func (p *plan) space(seed uint64, limits wire.Limits) *shape.Space {
	return &shape.Space{Rand: cluster.Stream(seed, strategyStream), Correct: p.correct(), Wire: limits, Leader: p.leads(),
		Unit: p.node.Timing.Propose, Length: p.length}
}

// episodes is how many random strategies follow each other in a run that is given none.
const episodes = 8

// drawStrategy draws these strategies. Most of them would soon cost a leader its view, so until the last two episodes a
// leader leaves alone the messages by which it is monitored.
func (p *plan) drawStrategy(space *shape.Space) (all shape.Strategy) {
	const monitored = 1<<wire.KindPrePrepare | 1<<wire.KindPong
	space.Length = p.length / episodes
	for i := range episodes {
		start, cautious := time.Duration(i)*space.Length, p.leads() && i < episodes-2
		for _, r := range space.Draw() {
			r.From, r.Until = start+r.From, start+cmp.Or(r.Until, space.Length)
			switch {
			case !cautious || r.Action == shape.Request || r.Action == shape.Offer:
			case r.Action == shape.Repeat || r.Action == shape.Replay:
			case r.Action == shape.Propose:
				r.Time = max(r.Time, 2*space.Unit)
			case r.Action == shape.Ignore || r.Kinds&^monitored == 0:
				r = shape.Rule{Action: shape.Delay, Kinds: 1 << wire.KindPrePrepare, Peers: r.Peers,
					Time: space.Unit / 2, From: r.From, Until: r.Until}
			default:
				r.Kinds &^= monitored
			}
			all = append(all, r)
		}
	}
	return all
}
