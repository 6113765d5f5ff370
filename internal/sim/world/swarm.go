package world

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// plan is everything that a seed fixes before the world starts. Like a swarm, every seed also draws how likely each kind of
// trouble is, so that some worlds are quiet, some have one kind of trouble only, and some have all.
type plan struct {
	group    group.Group
	limits   core.Limits
	replicas []replicaPlan // by group.ID.Index
	net      kernel.NetPlan
	stormEnd clock.Instant
	work     workPlan
	serve    servePlan
	absence  absence
	rules    int         // by number; 0 until the world is made
	pacing   core.Pacing // of offers
	ambushes []ambush
	// See useDefaults.
	secure     bool // the cluster has the settings of config.Cluster.Secure
	idealDisks bool // commits take no time and never fail, and no replica restarts
	// Only with Options.Generated.
	generated *generatedPlan
	// Only with Options.Mixed.
	mixed            bool
	uneven           bool            // the replicas' timers do not fit together, so no latency bound is demanded
	noReplicaUpdates bool            // replicas_submit = false
	certificates     map[string]bool // by payload: whether it claims to end this epoch or an earlier one
	// What the harness itself does in this world, to test more than the protocol core.
	roundTrip bool       // every message is decoded from the bytes that would travel
	immutable bool       // every message is encoded again when it arrives: nobody may have changed it
	auth      bool       // clients sign their updates
	check     bool       // core.Config.Check
	disks     []diskPlan // by group.ID.Index; nil: replicas are ephemeral
	threshold bool       // a threshold signature challenges a new leader; otherwise a list of signatures
	quiet     bool       // nothing happens for which a leader may be replaced, see drawQuiet
	judged    bool       // leaders are judged and replaced; otherwise view 1 is the only one
}

// replicaPlan is what one replica is like.
type replicaPlan struct {
	attacks []string // names of the behaviours that it stacks; none: it is correct
	timing  core.Timing
	node    *config.Node // its node.toml, from which timing follows; nil unless the run is mixed
	app     appKind
	slowApp bool
	// Until these times, a slow application hangs, and every fetch of a checkpoint fails.
	appliesFrom, fetchesFrom clock.Instant
	skew                     time.Duration // of its calendar clock
	kernel.Crystal
	signCost   time.Duration // one signature; they are made one after the other
	verifyCost time.Duration
	crash      clock.Instant // Never: it does not
	pauses     []pause
	naps       []time.Duration // pauses that begin when it has just pinged the others
}

// pause is a time in which a replica stands still, like a machine that freezes: nothing is lost, everything is late.
type pause struct{ from, until clock.Instant }

// moment draws an instant of the storm.
func moment(rng *rand.Rand, end clock.Instant) clock.Instant {
	return clock.Instant(rng.Int64N(int64(end) + 1))
}

// draw makes the plan of a seed.
func draw(seed uint64) *plan {
	rng := rand.New(rand.NewPCG(seed, 1))
	fk := kernel.Choose(rng, [2]int{1, 0}, [2]int{1, 0}, [2]int{1, 0}, [2]int{1, 1}, [2]int{1, 1}, [2]int{0, 1},
		[2]int{0, 1},
		[2]int{0, 0}, [2]int{2, 0}, [2]int{1, 2}, [2]int{0, 2}, [2]int{2, 1})
	if rng.IntN(60) == 0 {
		fk = kernel.Choose(rng, [2]int{3, 1}, [2]int{4, 0}, [2]int{0, 5})
	}
	p := &plan{group: group.MustNew(fk[0], fk[1])}
	wide := rng.IntN(4) == 0
	p.stormEnd = clock.Instant(kernel.Span(rng, 100*time.Millisecond, 3*time.Second))
	if p.group.N() > 9 {
		p.stormEnd /= 4 // a large group has trouble enough in a short storm
	}
	p.net = drawNetwork(rng, wide)
	p.limits = drawLimits(rng)
	n := p.group.N()
	p.replicas = make([]replicaPlan, n)
	for i := range p.replicas {
		p.replicas[i] = drawReplica(rng, wide)
	}
	drawAttackers(rng, p)
	drawCrashes(rng, p)
	drawStorm(rng, p)
	p.work = drawWork(rng, p)
	p.roundTrip = rng.IntN(4) == 0
	p.immutable = rng.IntN(4) == 0
	p.auth = rng.IntN(4) == 0
	p.check = rng.IntN(2) == 0
	later := rand.New(rand.NewPCG(seed, 3)) // what came later has its own numbers, so that old worlds stay as they were
	drawAbsent(later, p)
	drawDrift(later, p)
	drawJudgement(rng, p)
	drawThreshold(seed, p)
	drawQuiet(later, p)
	drawServing(later, p)
	drawRepair(rand.New(rand.NewPCG(seed, 4)), p)
	drawCheckpoints(rand.New(rand.NewPCG(seed, 7)), p)
	drawAbsence(rand.New(rand.NewPCG(seed, 5)), p)
	drawGrace(rand.New(rand.NewPCG(seed, 8)), p)
	if p.judged {
		p.setLimits()
	}
	return p
}

func drawNetwork(rng *rand.Rand, wide bool) kernel.NetPlan {
	var p kernel.NetPlan
	p.LatencyMin = kernel.Span(rng, 50*time.Microsecond, time.Millisecond)
	p.LatencyMax = p.LatencyMin + kernel.Span(rng, 0, 4*time.Millisecond)
	if wide {
		p.LatencyMin = kernel.Span(rng, time.Millisecond, 30*time.Millisecond)
		p.LatencyMax = p.LatencyMin + kernel.Span(rng, 0, 50*time.Millisecond)
	}
	p.TimelyMax = p.LatencyMin + (p.LatencyMax-p.LatencyMin)/time.Duration(kernel.Choose(rng, 1, 2, 4))
	p.HiccupMax = p.LatencyMax + kernel.Span(rng, 0, 500*time.Millisecond)
	p.FIFO = rng.IntN(2) == 0
	p.Hold = rng.IntN(2) == 0
	if rng.IntN(2) == 0 {
		p.Loss = kernel.Choose(rng, 0.001, 0.01, 0.05, 0.2, 0.4)
	}
	if rng.IntN(3) == 0 {
		p.Duplicate = kernel.Choose(rng, 0.01, 0.1, 0.5)
	}
	if rng.IntN(3) == 0 {
		p.Hiccup = kernel.Choose(rng, 0.001, 0.02, 0.2)
	}
	return p
}

func drawLimits(rng *rand.Rand) core.Limits {
	l := core.Limits{
		UpdateBytes:    kernel.Choose(rng, 64, 300, 1024),
		RequestUpdates: kernel.Choose(rng, 1, 3, 16, 64),
		InFlight:       kernel.Choose(rng, 1, 2, 5, 20, 20, 64),
		PendingBytes:   kernel.Choose(rng, 4<<10, 64<<10, 1<<20),
		Sessions:       kernel.Choose(rng, 64, 64, 256, 1000),
		SessionWindow:  kernel.Choose(rng, 64, 128, 1024, 1024),
		OrdinalWindow:  kernel.Choose(rng, 1, 2, 4, 16, 64),
		History:        kernel.Choose(rng, 2000, 2000, 2000, 1000, 500, 100, 20, 4),
	}
	l.RequestBytes = l.UpdateBytes * kernel.Choose(rng, 1, 2, 16)
	if rng.IntN(6) == 0 {
		l.Sessions = kernel.Choose(rng, 1, 2, 3, 5) // force evictions
	}
	if rng.IntN(8) == 0 {
		l.HistoryBytes = kernel.Choose(rng, 1, 10_000, 100_000)
	}
	return l
}

// drawGrace makes the table of sessions so quick to forget that it does in the few seconds of a world, or not.
func drawGrace(rng *rand.Rand, p *plan) {
	p.limits.SessionGrace = kernel.Choose(rng, time.Millisecond, 10*time.Millisecond, 100*time.Millisecond, time.Second, 0)
}

func drawReplica(rng *rand.Rand, wide bool) replicaPlan {
	most := kernel.Choose(rng, time.Duration(0), time.Millisecond, 5*time.Millisecond, 20*time.Millisecond)
	retransmit := kernel.Span(rng, 40*time.Millisecond, 200*time.Millisecond)
	if wide {
		retransmit = kernel.Span(rng, 200*time.Millisecond, 500*time.Millisecond)
	}
	return replicaPlan{
		timing: core.Timing{
			Request: kernel.Span(rng, 0, most), Ack: kernel.Span(rng, 0, most), Summary: kernel.Span(rng, 0,
				most), Matrix: kernel.Span(rng, 0, most),
			Propose: kernel.Span(rng, 0, most), Retransmit: retransmit, Fetch: kernel.Span(rng, time.Millisecond, retransmit),
		},
		skew: kernel.Span(rng, 0, kernel.Choose(rng, time.Microsecond, time.Millisecond, 10*time.Second)),
		Crystal: kernel.Crystal{Start: clock.Instant(kernel.Span(rng, 0,
			kernel.Choose(rng, time.Nanosecond, time.Second, 1000*time.Hour)))},
		signCost:   kernel.Span(rng, 0, kernel.Choose(rng, time.Microsecond, 20*time.Microsecond, 100*time.Microsecond)),
		verifyCost: kernel.Span(rng, 0, 50*time.Microsecond),
		crash:      clock.Never,
	}
}

// drawAttackers makes up to f replicas Byzantine.
func drawAttackers(rng *rand.Rand, p *plan) {
	if p.group.F() == 0 || rng.IntN(10) < 3 {
		return
	}
	var chosen group.Set
	if rng.IntN(3) == 0 {
		chosen = chosen.With(p.group.Leader(1))
	}
	for want := 1 + rng.IntN(p.group.F()); chosen.Len() < want; {
		chosen = chosen.With(group.FromIndex(rng.IntN(p.group.N())))
	}
	for id := range chosen.All() {
		r := &p.replicas[id.Index()]
		r.attacks = driver.DrawAttacks(rng, id == p.group.Leader(1))
	}
}

// drawCrashes stops up to k replicas for ever, some before the world starts.
func drawCrashes(rng *rand.Rand, p *plan) {
	if p.group.K() == 0 || rng.IntN(4) == 0 {
		return
	}
	for range 1 + rng.IntN(p.group.K()) {
		r := &p.replicas[rng.IntN(len(p.replicas))]
		if len(r.attacks) > 0 || r.crash != clock.Never {
			continue
		}
		if r.crash = 0; rng.IntN(3) > 0 {
			r.crash = moment(rng, p.stormEnd)
		}
	}
}

// drawAbsent lets k replicas be down from the start where nobody would crash.
func drawAbsent(rng *rand.Rand, p *plan) {
	if p.group.K() == 0 || rng.IntN(3) > 0 {
		return
	}
	if slices.ContainsFunc(p.replicas, func(r replicaPlan) bool { return r.crash != clock.Never }) {
		return
	}
	for gone := 0; gone < p.group.K(); {
		if r := &p.replicas[rng.IntN(len(p.replicas))]; len(r.attacks) == 0 && r.crash == clock.Never {
			r.crash = 0
			gone++
		}
	}
}

// drawStorm cuts the network and freezes replicas, now and then.
func drawStorm(rng *rand.Rand, p *plan) {
	if rng.IntN(2) == 0 {
		for range 1 + rng.IntN(3) {
			c := kernel.Cut{From: moment(rng, p.stormEnd), Side: group.Set(rng.Uint64()).Intersect(p.group.All()),
				OneWay: rng.IntN(3) == 0}
			if rng.IntN(3) == 0 {
				c.Side = group.SetOf(group.FromIndex(rng.IntN(p.group.N())))
			}
			c.Until = min(p.stormEnd, c.From.Add(kernel.Span(rng, 10*time.Millisecond, time.Second)))
			p.net.Cuts = append(p.net.Cuts, c)
		}
	}
	if rng.IntN(3) == 0 {
		for range 1 + rng.IntN(3) {
			r := &p.replicas[rng.IntN(len(p.replicas))]
			from := moment(rng, p.stormEnd)
			r.pauses = append(r.pauses, pause{from, min(p.stormEnd, from.Add(kernel.Span(rng, time.Millisecond, time.Second)))})
		}
	}
}

// leftovers reports whether there are replicas whose requests need not all be ordered at once: they have crashed, or attack.
func (p *plan) leftovers() bool { return p.faulty() > 0 }

// byzantine returns the replicas that attack.
func (p *plan) byzantine() (all group.Set) {
	for id := range p.group.All().All() {
		if !p.correct(id) {
			all = all.With(id)
		}
	}
	return all
}

// correct reports whether a replica follows the protocol as long as it lives.
func (p *plan) correct(id group.ID) bool { return len(p.replicas[id.Index()].attacks) == 0 }
