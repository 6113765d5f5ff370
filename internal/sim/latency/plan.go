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
	longOutage            // like restart; with the preset lan, the others meanwhile execute more than their history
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

// newPlan counts through the adversary's roles, the presets and the sizes in every 12 seeds. The first 48 seeds combine
// these with each outage at a light load. The next 48 combine them with each published load, and the 48 after those add
// an outage to that. A length of 0 selects the default.
func newPlan(seed uint64, length time.Duration) *plan {
	i, rng := seed-1, cluster.Stream(seed, planStream)
	p := &plan{site: [...]func() site{wanSite, lanSite}[i/2%2](),
		group: [...]group.Group{group.MustNew(1, 0), group.MustNew(1, 1), group.MustNew(2, 0)}[i/4%3]}
	for j := range p.group.F() {
		p.byzantine = p.byzantine.With([...]group.ID{group.ID(p.group.N() - j), p.group.Leader(uint64(j) + 1)}[i%2])
	}
	correct := slices.Collect(p.correct().All())
	p.slow = kernel.Choose(rng, 0, kernel.Choose(rng, correct...))
	p.commit = kernel.Choose(rng, 200*time.Microsecond, time.Millisecond, 4*time.Millisecond)
	p.snapshot = kernel.Choose(rng, 10*time.Millisecond, 100*time.Millisecond, 500*time.Millisecond)
	p.load, p.payload, p.outage.kind = lightLoad, smallBytes, outageKind(i/12%uint64(outageKinds))
	if part := i / 48 % 3; part > 0 {
		p.load, p.secure = [...]loadKind{defaultRates, fittedRates}[i/12%2], i/24%2 == 1
		p.outage.kind = [...]outageKind{noOutage, kernel.Choose(rng, restart, powerLoss)}[part-1]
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
	return p.outage.kind == longOutage && p.node.Preset == config.PresetLAN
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
