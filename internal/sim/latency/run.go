package latency

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/cluster"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Options select a run.
type Options struct {
	Seed     uint64
	Length   time.Duration  // of the load, in virtual time; 0: the default of the seed's preset
	Strategy shape.Strategy // nil: the seed draws one
	Timeout  time.Duration  // in real time; exceeding it is a violation; 0: no limit
	Trace    io.Writer      // receives view changes, outages, catch-up and new longest waits; may be nil
}

// Replay returns the command that repeats the run.
func (o Options) Replay() string {
	command := fmt.Sprintf("prime sim --bound --seeds %d", o.Seed)
	if o.Length != 0 {
		command += fmt.Sprintf(" --long %v", o.Length)
	}
	if o.Strategy != nil {
		command += fmt.Sprintf(" --strategy '%s'", o.Strategy)
	}
	return command
}

// Report is the result of a run.
type Report struct {
	Cluster   string // for people
	Preset    config.Preset
	Default   bool // the cluster has the default configuration
	Replicas  int
	Bound     time.Duration // within one view
	Violation string        // empty if there is none; an exceeded bound takes precedence
	Counts
	Waits
}

// Counts are the figures that add up over runs.
type Counts struct {
	Accepted    int     `json:"accepted"`               // updates that correct replicas accepted
	Judged      int     `json:"judged"`                 // of these, timed from their acceptance
	UnderAttack int     `json:"under_byzantine_leader"` // of the judged ones
	Deferred    int     `json:"deferred"`               // timed from the recovery time of an outage instead
	Views       int     `json:"view_changes"`
	Checkpoints int     `json:"checkpoints"` // that correct replicas wrote
	Transfers   int     `json:"transfers"`   // checkpoints that they installed because the history was exhausted
	VirtualS    float64 `json:"virtual_s"`
}

// Add adds the counts of another run.
func (c *Counts) Add(d Counts) {
	*c = Counts{c.Accepted + d.Accepted, c.Judged + d.Judged, c.UnderAttack + d.UnderAttack, c.Deferred + d.Deferred,
		c.Views + d.Views, c.Checkpoints + d.Checkpoints, c.Transfers + d.Transfers, c.VirtualS + d.VirtualS}
}

// Waits are the longest times from the start of an update's clock to its execution at a stable replica.
type Waits struct {
	InView  time.Duration // of the updates that had only the bound within one view
	Longest time.Duration // of all
	Closest float64       // the highest ratio of a wait to its limit; above 1 is a violation
}

// Raise takes the waits of another run into account.
func (w *Waits) Raise(v Waits) {
	*w = Waits{max(w.InView, v.InView), max(w.Longest, v.Longest), max(w.Closest, v.Closest)}
}

// run is a simulation in progress.
type run struct {
	cluster.Cluster
	options  Options
	plan     *plan
	epoch    cluster.Epoch
	keys     []ed25519.PrivateKey
	replicas []*replica // by group.ID.Index
	checker  *checker
	report   Report
	over     bool
}

// Run simulates one seed. It returns an error if ctx ends first.
func Run(ctx context.Context, o Options) (Report, error) {
	r, err := newRun(o)
	if err != nil {
		return Report{}, err
	}
	r.simulate(ctx)
	return r.report, ctx.Err()
}

func newRun(o Options) (*run, error) { return newPlan(o.Seed, o.Length).newRun(o) }

func (p *plan) newRun(o Options) (r *run, err error) {
	c, keys := p.newCluster()
	r = &run{options: o, plan: p, keys: keys,
		Cluster: cluster.Cluster{Seed: o.Seed, Rand: cluster.Stream(o.Seed, taskStream), Trace: o.Trace, Timeout: o.Timeout}}
	shared, err := host.NewShared(c)
	if err != nil {
		return nil, err
	}
	unscaled := host.Scale{CheckpointTime: shared.Limits().CheckpointTime}
	if r.epoch.Setup, err = driver.NewSetup(c, unscaled, kernel.Checksum{}, nil); err != nil {
		return nil, err
	}
	if o.Strategy == nil {
		r.options.Strategy = p.drawStrategy(p.space(o.Seed, r.epoch.Wire))
	}
	r.checker = newChecker(r)
	r.report = Report{Cluster: p.String(), Preset: p.node.Preset, Replicas: p.group.N(), Bound: r.checker.inView,
		Default: driver.IsDefault(c, true)}
	for id := range p.group.All().All() {
		if m := r.AddMachine(p.node, p.commit, p.snapshot, replicaStream); p.byzantine.Has(id) {
			m.Attacks = []string{} // it follows the strategy instead
		}
		r.replicas = append(r.replicas, &replica{run: r})
	}
	r.epoch.Members, r.epoch.History = r.Machines, new(cluster.History)
	r.Network, err = cluster.NewLinkNetwork(&r.Cluster, p.links, p.stateBytes)
	return r, err
}

// simulate runs until every update is executed or overdue.
func (r *run) simulate(ctx context.Context) {
	r.Logf("%s; commits %v, checkpoints %v, slow CPU at replica %d; %+v; strategy: %s", r.plan, r.plan.commit,
		r.plan.snapshot, r.plan.slow, r.checker.limits, r.options.Strategy)
	for _, m := range r.Machines {
		r.start(m)
	}
	if o := r.plan.outage; o.kind != noOutage {
		r.At(o.from, r.replicas[o.replica.Index()].beginOutage)
		r.At(o.until, func() { r.start(r.Machines[o.replica.Index()]) })
	}
	r.startLoad()
	r.checker.watch()
	r.Run(func() bool { return r.over || ctx.Err() != nil })
	r.checker.conclude()
}

func rounded[T ~int64](t T) time.Duration { return time.Duration(t).Round(time.Millisecond) }
