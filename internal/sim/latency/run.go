package latency

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/attack/shape"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/experiment"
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
	options  Options
	plan     *plan
	setup    *driver.Setup
	keys     []ed25519.PrivateKey
	costs    experiment.Costs
	replicas []*replica // by group.ID.Index
	queue    kernel.EventQueue
	now      clock.Instant
	tasks    *rand.Rand // draws the durations of commits and checkpoints
	judge    *judge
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
	cluster, keys := p.newCluster()
	r = &run{options: o, plan: p, keys: keys, costs: experiment.DefaultCosts(), tasks: stream(o.Seed, taskStream)}
	shared, err := host.NewShared(cluster)
	if err != nil {
		return nil, err
	}
	unscaled := host.Scale{CheckpointTime: shared.Limits().CheckpointTime}
	if r.setup, err = driver.NewSetup(cluster, unscaled, kernel.Checksum{}, nil); err != nil {
		return nil, err
	}
	if o.Strategy == nil {
		r.options.Strategy = p.drawStrategy(p.space(o.Seed, r.setup.Wire))
	}
	r.judge = newJudge(r)
	r.report = Report{Cluster: p.String(), Preset: p.node.Preset, Replicas: p.group.N(), Bound: r.judge.inView}
	for id := range p.group.All().All() {
		s, err := newReplica(r, id)
		if err != nil {
			return nil, err
		}
		r.replicas = append(r.replicas, s)
	}
	return r, nil
}

// simulate runs until every update is executed or overdue.
func (r *run) simulate(ctx context.Context) {
	defer func() {
		if cause := recover(); cause != nil {
			r.abort("panic: %v\n%s", cause, debug.Stack())
		}
		r.judge.conclude()
	}()
	r.note("%s; commits %v, checkpoints %v, slow CPU at replica %d; %+v; strategy: %s", r.plan, r.plan.commit,
		r.plan.snapshot, r.plan.slow, r.judge.limits, r.options.Strategy)
	for _, s := range r.replicas {
		s.start()
	}
	if o := r.plan.outage; o.kind != noOutage {
		r.at(o.from, r.replicas[o.replica.Index()].stop)
		r.at(o.until, r.replicas[o.replica.Index()].start)
	}
	r.startLoad()
	r.judge.watch()
	for began := time.Now(); !r.over && ctx.Err() == nil; {
		for i := 0; i < 4096 && !r.over; i++ {
			r.step()
		}
		if limit := r.options.Timeout; limit > 0 && time.Since(began) > limit {
			r.abort("the simulation has not ended after %v of real time", limit)
		}
	}
}

// step handles the next event. The links have one for each packet, so these bypass the queue.
func (r *run) step() {
	var sender *replica
	r.now = r.queue.Heap[0].At
	for _, s := range r.replicas {
		if s.portAt < r.now {
			sender, r.now = s, s.portAt
		}
	}
	if sender != nil {
		sender.port.Advance(r.now)
		sender.portAt = sender.port.Next()
		return
	}
	e, _ := r.queue.Pop()
	e.Do()
}

func (r *run) at(t clock.Instant, do func()) { r.queue.Push(kernel.Event{At: t, Do: do}) }

func (r *run) note(format string, args ...any) {
	if w := r.options.Trace; w != nil {
		fmt.Fprintf(w, "%10.4f %s\n", time.Duration(r.now).Seconds(), fmt.Sprintf(format, args...))
	}
}

// fail records a violation, unless there is one already. The run continues, to show the effect on updates.
func (r *run) fail(format string, args ...any) {
	if r.note(format, args...); r.report.Violation == "" {
		r.report.Violation = fmt.Sprintf("at %v, %s", rounded(r.now), fmt.Sprintf(format, args...))
	}
}

// abort records a violation and ends the run.
func (r *run) abort(format string, args ...any) {
	r.fail(format, args...)
	r.over = true
}

func rounded[T ~int64](t T) time.Duration { return time.Duration(t).Round(time.Millisecond) }
