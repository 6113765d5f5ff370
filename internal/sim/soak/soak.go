package soak

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/bound"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Options configure [Run]. The zero value of every field is valid.
type Options struct {
	// Seed determines the cluster, the workload and the faults.
	Seed uint64
	// Rules is the protocol version, like the key "rules" in cluster.toml. 0 selects the newest.
	Rules int
	// Long is the length of the run in virtual time. With 0, the run is long enough to reach each limit Turns times, or
	// lasts 24 hours if Delivered is set.
	Long time.Duration
	// Delivered uses Prime's default limits and timers instead of small ones.
	Delivered bool
	// Trace, if not nil, receives one line for each injected fault and for its outcome.
	Trace io.Writer
	// Timeout limits the real time that the run may take. Exceeding it is a violation. 0 means no limit.
	Timeout time.Duration
}

// Replay returns the command that repeats the run with a trace.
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

// Report is the result of [Run]. All durations are in virtual time.
type Report struct {
	Seed      uint64
	Cluster   string           // description of the cluster and its faults, for people
	Default   bool             // the cluster had the default configuration
	Violation *check.Violation // the first failed check, or nil
	Lasted    time.Duration    // length of the run
	Ordinals  uint64           // ordinals executed
	Updates   int              // updates executed and checked against the latency bound
	Accepted  int              // updates that correct replicas accepted
	Judged    int              // those of Updates that were in flight while the cluster counted as stable
	Slowest   time.Duration    // latency of the update that came closest to its bound, without the time without a quorum
	Bound     time.Duration    // bound of that update
	Starts    int              // restarts of replicas
	Images    int              // restarts that began from a snapshot of protocol state
	Views     uint64           // view changes
	Allowed   uint64           // view changes that the injected faults justify
	// These count how often a limit was reached, at the replica with the lowest count: checkpoints made, truncations of
	// the write-ahead log, turnovers of the client session table, and turnovers of the history kept for catch-up.
	Checkpoints, Shortened, Sessions, History int
	// LogBytes is the size of the largest write-ahead log.
	LogBytes int64
}

// Turns is how often a run reaches each of its limits.
const Turns = 1000

// plan is the part of a run that the seed fixes in advance.
type plan struct {
	group           group.Group
	cluster         config.Limits
	scale           host.Scale
	node            config.Node // of every replica
	net             kernel.NetPlan
	attacks         map[group.ID][]string
	long            time.Duration // of the run; 0: until each limit was reached Turns times
	log             int64         // limit of each WAL, in bytes
	commit          time.Duration // longest WAL commit without a fault
	snapshot        time.Duration // longest time to write a checkpoint without a fault
	pause           time.Duration // mean interval between submissions
	faultInterval   time.Duration // approximate
	measureInterval time.Duration // between checks of the cores' sizes, which are slow with the default limits
}

func drawPlan(o *Options) *plan {
	rng := cluster.Stream(o.Seed, 11)
	fk := kernel.Choose(rng, [2]int{1, 0}, [2]int{1, 0}, [2]int{1, 1}, [2]int{0, 1})
	p := &plan{group: group.MustNew(fk[0], fk[1]), attacks: map[group.ID][]string{}}
	p.net = kernel.NetPlan{LatencyMin: 100 * time.Microsecond, LatencyMax: time.Millisecond, TimelyMax: time.Millisecond,
		HiccupMax: time.Millisecond, FIFO: true}
	p.node = config.LAN()
	p.commit = kernel.Choose(rng, time.Millisecond, time.Millisecond, 5*time.Millisecond, 100*time.Millisecond)
	if o.Delivered {
		p.cluster, p.scale = config.DefaultLimits(), host.Scale{CheckpointTime: time.Hour}
		p.log = int64(p.node.Storage.MaxBytes)
		p.pause, p.snapshot, p.faultInterval = 2*time.Second, time.Second, 10*time.Minute
		p.long, p.measureInterval = cmp.Or(o.Long, 24*time.Hour), time.Minute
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
	p.faultInterval = 4 * time.Second
	p.long, p.measureInterval = max(0, o.Long), time.Second
	if f := p.group.F(); f > 0 && rng.IntN(3) > 0 {
		for len(p.attacks) < f {
			p.attacks[group.FromIndex(rng.IntN(p.group.N()))] = driver.DrawAttacks(rng, false)
		}
	}
	return p
}

func (p *plan) String() string {
	text := fmt.Sprintf("n=%d (f=%d, k=%d), commits up to %v", p.group.N(), p.group.F(), p.group.K(), p.commit)
	for id := range p.group.All().All() {
		if attacks := p.attacks[id]; attacks != nil {
			text += fmt.Sprintf(", %s %s", id, attacks)
		}
	}
	return text
}

// simulation is a run in progress.
type simulation struct {
	cluster.Cluster
	checker
	plan     *plan
	settings bound.Settings // of all replicas
	epoch    *cluster.Epoch
	keys     []ed25519.PrivateKey // by group.ID.Index
	replicas []*replica           // likewise
	correct  []*replica
	clients  clients
	report   Report // see result
	over     bool
}

// Run simulates one seed to its end, or to its first violation.
func Run(o Options) Report {
	s, err := newSimulation(&o, drawPlan(&o))
	if err != nil {
		return Report{Seed: o.Seed,
			Violation: &check.Violation{Seed: o.Seed, What: "cannot create the replicas: " + err.Error()}}
	}
	s.run()
	return s.result()
}

func newSimulation(o *Options, p *plan) (*simulation, error) {
	c, keys := driver.NewCluster(p.group, cmp.Or(o.Rules, rules.Newest), p.cluster, false)
	if c.Rules == rules.Newest && driver.DefaultSeed(o.Seed) {
		c.Secure(clientKeys()...)
	}
	setup, err := driver.NewSetup(c, p.scale, kernel.Checksum{}, nil)
	if err != nil {
		return nil, err
	}
	cfg := setup.Shared.CoreConfig(driver.LocalSettings(1, p.node, c))
	s := &simulation{plan: p, keys: keys, clients: newClients(p.group.N(), cfg.Limits.Sessions, setup.Rules.Number),
		Cluster:  cluster.Cluster{Seed: o.Seed, Rand: cluster.Stream(o.Seed, 12), Trace: o.Trace, Timeout: o.Timeout},
		settings: bound.Settings{Group: p.group, Rules: setup.Rules.Number, Limits: cfg.Limits, Timing: cfg.Timing}}
	s.Network = &cluster.PacketNetwork{Paths: kernel.NewNetwork(&p.net, p.group.N(), cluster.Stream(o.Seed, 13)),
		Connections: true}
	s.gauge, s.report = check.NewGauge(), Report{Seed: o.Seed, Cluster: p.String(), Bound: s.bound()}
	s.report.Default = driver.IsDefault(c, true)
	for id := range p.group.All().All() {
		r := &replica{Machine: s.AddMachine(p.node, p.commit, p.snapshot, 300), sim: s,
			pending: map[check.UpdateKey]*pendingUpdate{}}
		if r.Attacks, s.replicas = p.attacks[id], append(s.replicas, r); !r.Byzantine() {
			s.correct = append(s.correct, r)
		}
	}
	s.epoch = &cluster.Epoch{Setup: setup, Members: s.Machines, History: new(cluster.History)}
	for _, r := range s.replicas {
		if err := r.start(); err != nil {
			return nil, err
		}
		r.Replica.Arm()
	}
	s.After(0, s.submit)
	s.After(p.faultInterval, s.injectFault)
	s.After(time.Second, s.tick)
	return s, nil
}

func (s *simulation) run() { s.Run(func() bool { return s.over }) }

// tick checks the limits once a second, and decides when the run is over.
func (s *simulation) tick() {
	s.After(time.Second, s.tick)
	s.checkLimits()
	if r := s.result(); s.plan.long != 0 {
		s.over = r.Lasted >= s.plan.long
	} else if s.over = min(r.Checkpoints, r.Shortened, r.Sessions, r.History) >= Turns; !s.over && r.Lasted > 6*time.Hour {
		s.Fatalf("limits reached too rarely in six hours: checkpoints %d, log %d, sessions %d, history %d",
			r.Checkpoints, r.Shortened, r.Sessions, r.History)
	}
}

// result returns the report of the run so far.
func (s *simulation) result() Report {
	r, limits := s.report, &s.settings.Limits
	r.Violation, r.Lasted, r.Ordinals = s.Violation, time.Duration(s.Now), s.epoch.History.Len()
	r.Views, r.Allowed, r.Checkpoints, r.Shortened = s.epoch.View, s.allowedViews(), math.MaxInt, math.MaxInt
	r.Sessions, r.History = s.evicted/max(1, limits.Sessions), int(r.Ordinals)/max(1, limits.History)
	for _, m := range s.correct {
		r.Checkpoints, r.Shortened = min(r.Checkpoints, m.Stats.Checkpoints), min(r.Shortened, m.Stats.Truncations)
		r.Starts, r.Images = r.Starts+m.Stats.Replays, r.Images+m.Stats.Images
	}
	return r
}
