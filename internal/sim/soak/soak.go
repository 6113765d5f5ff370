package soak

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// A world lasts for seconds and is judged by everything that anybody signs. A life lasts for as long as it takes to go
// through every limit a thousand times, and is judged by what its users and operators would see: what is accepted is
// executed in time, logs stay small, leaders stay in place, and whoever stops can start again. It has the troubles that
// years bring. Its limits are small, so that its time need not be long.

// Options corresponds to the public type sim.LifeOptions, which documents the fields.
type Options struct {
	Seed      uint64
	Rules     int
	Long      time.Duration
	Delivered bool
	Trace     io.Writer
	Timeout   time.Duration
}

// Replay is the command that lives a life again and says what happens.
func (o Options) Replay() string {
	text := fmt.Sprintf("prime sim --life --seeds %d --trace", o.Seed)
	if o.Rules != 0 {
		text += fmt.Sprintf(" --rules %d", o.Rules)
	}
	if o.Delivered {
		text += " --delivered"
	}
	if o.Long != 0 {
		text += " --long " + o.Long.String()
	}
	return text
}

// Report corresponds to the public type sim.LifeReport, which documents the fields.
type Report struct {
	Seed                                      uint64
	Cluster                                   string
	Violation                                 *check.Violation
	Lasted                                    time.Duration
	Ordinals                                  uint64
	Updates, Accepted, Judged                 int
	Slowest                                   time.Duration
	Bound                                     time.Duration
	Starts                                    int
	Images                                    int
	Views                                     uint64
	Allowed                                   uint64
	Checkpoints, Shortened, Sessions, History int
	LogBytes                                  int64
}

// Turns is how often a life goes through each of its limits.
const Turns = 1000

// lifePlan is what a seed fixes of a life.
type lifePlan struct {
	group    group.Group
	cluster  config.Limits
	scale    host.Scale
	node     config.Node // of every replica
	limits   core.Limits // that follow from these; newLife sets them
	timing   core.Timing // likewise
	net      kernel.NetPlan
	long     time.Duration
	log      int64         // limit of each log, bytes
	pause    time.Duration // between two updates of the clients together, about
	liars    map[group.ID][]string
	commit   time.Duration // that one takes at most, at every replica, while nothing else is said
	snapshot time.Duration // likewise
	trouble  time.Duration // from one trouble to the next, about
}

// drawLife makes the plan of a life.
func drawLife(o *Options) *lifePlan {
	rng := rand.New(rand.NewPCG(o.Seed, 11))
	fk := kernel.Choose(rng, [2]int{1, 0}, [2]int{1, 0}, [2]int{1, 1}, [2]int{0, 1})
	p := &lifePlan{group: group.MustNew(fk[0], fk[1]), liars: map[group.ID][]string{}}
	p.net = kernel.NetPlan{LatencyMin: 100 * time.Microsecond, LatencyMax: time.Millisecond, TimelyMax: time.Millisecond,
		HiccupMax: time.Millisecond, FIFO: true}
	p.node = config.LAN()
	p.commit = kernel.Choose(rng, time.Millisecond, time.Millisecond, 5*time.Millisecond, 100*time.Millisecond)
	if o.Delivered {
		p.cluster, p.scale = config.DefaultLimits(), host.Scale{CheckpointTime: time.Hour}
		p.log = int64(p.node.Storage.MaxBytes)
		p.pause, p.snapshot, p.trouble = 2*time.Second, time.Second, 10*time.Minute
		p.long = cmp.Or(o.Long, 24*time.Hour)
		return p
	}
	p.cluster = config.Limits{UpdateBytes: 1024, RequestBytes: 8 << 10, RequestUpdates: 16, InFlight: 16, Sessions: 32,
		SessionWindow: 64, OrdinalWindow: 4, CheckpointOrdinals: kernel.Choose(rng, 3, 5, 8), Recon: true}
	p.cluster.History = 4 * p.cluster.CheckpointOrdinals
	p.scale = host.Scale{CheckpointTime: 10 * time.Second, SessionGrace: 50 * time.Millisecond}
	p.node = driver.SmallNode()
	p.log = 4 << 20
	p.pause = kernel.Choose(rng, 10*time.Millisecond, 20*time.Millisecond)
	p.snapshot = kernel.Choose(rng, time.Millisecond, 100*time.Millisecond, time.Second)
	p.trouble = 4 * time.Second
	p.long = o.Long
	if f := p.group.F(); f > 0 && rng.IntN(3) > 0 {
		for len(p.liars) < f {
			p.liars[group.FromIndex(rng.IntN(p.group.N()))] = driver.DrawAttacks(rng, false)
		}
	}
	return p
}

// Run lives the life of a seed to its end, or to its first violation.
func Run(o Options) Report {
	p := drawLife(&o)
	l, err := newLife(&o, p)
	if err != nil {
		return Report{Seed: o.Seed,
			Violation: &check.Violation{Seed: o.Seed, What: "cannot create the replicas: " + err.Error()}}
	}
	l.run()
	return l.report()
}

// String describes a plan, for people.
func (p *lifePlan) String() string {
	text := fmt.Sprintf("n=%d (f=%d, k=%d), commits up to %v", p.group.N(), p.group.F(), p.group.K(), p.commit)
	for id := range p.group.All().All() {
		if attacks := p.liars[id]; attacks != nil {
			text += fmt.Sprintf(", %s %s", id, attacks)
		}
	}
	return text
}

// life is a cluster that lives for long, and the only clock there is.
type life struct {
	options *Options
	plan    *lifePlan
	rng     *rand.Rand
	setup   *driver.Setup
	keys    []ed25519.PrivateKey // by group.ID.Index
	network *kernel.Network
	lives   []*dweller // by group.ID.Index
	queue   kernel.EventQueue
	now     clock.Instant
	judge   judge
	starts  int
	images  int
	clients clients
	over    bool
	failed  *check.Violation
}

// newLife makes the life of a plan.
func newLife(o *Options, p *lifePlan) (*life, error) {
	cluster, keys := driver.NewCluster(p.group, cmp.Or(o.Rules, rules.Newest), p.cluster, false)
	common, err := driver.NewSetup(cluster, p.scale, kernel.Checksum{}, nil)
	if err != nil {
		return nil, err
	}
	cfg := common.Shared.CoreConfig(driver.LocalSettings(1, p.node, cluster))
	p.limits, p.timing = cfg.Limits, cfg.Timing
	l := &life{options: o, plan: p, setup: common, keys: keys, rng: rand.New(rand.NewPCG(o.Seed, 12)),
		clients: newClients(p)}
	l.network = kernel.NewNetwork(&p.net, p.group.N(), rand.New(rand.NewPCG(o.Seed, 13)))
	l.judge.init(l)
	for id := range p.group.All().All() {
		d, err := l.settle(id)
		if err != nil {
			return nil, err
		}
		l.lives = append(l.lives, d)
	}
	for _, d := range l.lives {
		d.Arm()
	}
	l.after(0, l.submit)
	l.after(p.trouble, l.trouble)
	l.after(time.Second, l.second)
	return l, nil
}

// run lets the life go on until it is over. A panic of a replica is a violation.
func (l *life) run() {
	defer func() {
		if p := recover(); p != nil {
			l.fail("a replica panics: %v", p)
			l.note("%s", debug.Stack())
		}
	}()
	began := time.Now()
	for turns := 0; !l.over && l.failed == nil; turns++ {
		e, ok := l.queue.Pop()
		if !ok {
			l.fail("the simulation is stuck: no event is pending")
			return
		}
		if l.options.Timeout > 0 && turns%4096 == 0 && time.Since(began) > l.options.Timeout {
			l.fail("the simulation does not end: %v of virtual time", time.Duration(l.now))
			return
		}
		l.now = e.At
		e.Do()
	}
}

// after has something done later.
func (l *life) after(d time.Duration, do func()) { l.at(l.now.Add(d), do) }

// at has something done at an instant.
func (l *life) at(at clock.Instant, do func()) { l.queue.Push(kernel.Event{At: at, Do: do}) }

// fail notes the first violation; the life ends with it.
func (l *life) fail(format string, args ...any) {
	if l.failed == nil {
		l.failed = &check.Violation{Seed: l.options.Seed, At: time.Duration(l.now), What: fmt.Sprintf(format, args...)}
		l.note("VIOLATION %s", l.failed.What)
		for _, d := range l.lives {
			l.note("%s", l.standing(d))
		}
	}
}

// standing is where a replica is, for people.
func (l *life) standing(d *dweller) string {
	if d.liar() || !d.up {
		return fmt.Sprintf("%s: Byzantine %v, up %v", d.ID, d.liar(), d.up)
	}
	s := d.Host.Core().Status()
	return fmt.Sprintf("%s: view %d, installed %v; ordinal %d executed, %d ordered, %d proposed, %d the target; stable "+
		"%d, lacks a state %v; log %d bytes; suspended %v; input blocked %v; leader monitoring %+v", d.ID,
		s.View, s.Installed, s.Executed, s.Ordered, s.Proposed, s.Target, s.Stable, d.Lacks != nil, d.Log.Extent().Bytes,
		d.asleep > l.now, d.Host.Congested(), s.Judgement)
}

// note writes a line for people who watch.
func (l *life) note(format string, args ...any) {
	if l.options.Trace != nil {
		fmt.Fprintf(l.options.Trace, "%-14v %s\n", time.Duration(l.now).Round(time.Millisecond), fmt.Sprintf(format, args...))
	}
}

// report is what happened.
func (l *life) report() Report {
	j := &l.judge
	r := Report{
		Seed: l.options.Seed, Cluster: l.plan.String(), Violation: l.failed, Lasted: time.Duration(l.now),
		Ordinals: uint64(len(j.ordinals)), Updates: j.held, Slowest: j.slowest, Bound: j.bound, Starts: l.starts,
		Accepted: j.accepted, Judged: j.judged,
		Images: l.images, Views: j.views, Allowed: j.allowed(), Sessions: j.evicted / max(1, l.plan.limits.Sessions),
		History: len(j.ordinals) / max(1, l.plan.limits.History), LogBytes: j.largest,
		Checkpoints: math.MaxInt, Shortened: math.MaxInt,
	}
	for _, d := range l.lives {
		if !d.liar() {
			r.Checkpoints, r.Shortened = min(r.Checkpoints, d.made), min(r.Shortened, d.shortened)
		}
	}
	return r
}
