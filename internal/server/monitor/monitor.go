// Package monitor measures a running replica and assesses its health. The node reports events to a Monitor, which
// counts and logs them. The package never calls the node.
//
// Health follows from the age of unfinished work. Timing a call when it returns would not reveal one that hangs, and a
// replica with a hung disk still executes what its peers order. Ages count ticks, so a paused machine adds at most one.
// A peer counts towards the quorum while it answers pings or commits: peers' reports of their condition could keep each
// other stalled. More than f peers that answer pings but withhold votes are noticed only by a replica whose updates
// wait, and a call that is far slower than its estimate cannot be told from one that hangs.
package monitor

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/storage"
)

// Options configure a Monitor.
type Options struct {
	Config   config.Config
	Shared   *host.Shared
	Log      *slog.Logger
	Warnings *health.List                     // may be nil
	Updates  *UpdateStats                     // shared by all epochs
	Disk     *Disk                            // shared by all epochs; may be nil
	Observe  func(clock.Instant, trace.Event) // sees each event of the core; may be nil
}

// Monitor holds the measurements of one epoch. Any goroutine may call the methods that return a part of the status, and
// OrderedTime. The other methods belong to the goroutine that owns the host.
type Monitor struct {
	opts    Options
	started time.Time

	ages      ages
	voters    voters
	steps     histogram
	inputs    [inputKinds]atomic.Uint64
	installed atomic.Uint64 // views

	acceptable time.Duration // at the last Tick; 0 if it was not known

	clocks  clocks
	lag     lag
	views   viewLog
	events  [recentEvents]trace.Event // a ring
	eventAt int
	lost    group.Set // peers that have been logged as too far behind

	mu    sync.Mutex // guards drops
	drops map[dropKey]uint64
}

// New returns the monitor of an epoch that starts now.
func New(o Options) *Monitor {
	g := o.Shared.Group()
	return &Monitor{opts: o, started: time.Now(), clocks: clocks{log: o.Log, f: g.F()}, lag: lag{k: g.K()},
		views: newViewLog(o.Log, g, group.ID(o.Config.Node.ID)), drops: map[dropKey]uint64{}}
}

// Input is a kind of input to the core.
type Input int

// The kinds of inputs.
const (
	InputTimely Input = iota
	InputBounded
	InputRecon
	InputOwn
	InputSubmit
	InputDone
	InputEvent
	InputTick
	inputKinds
)

var inputNames = [inputKinds]string{"timely", "bounded", "recon", "own", "submit", "done", "event", "tick"}

// Step counts one step of the core.
func (m *Monitor) Step(kind Input, took time.Duration) {
	m.inputs[kind].Add(1)
	m.steps.add(took)
}

// Heard measures the peers' clocks and finds the voters, from verified messages. by names the peer that delivered each
// message. Call it whenever the node takes messages, also if there are none.
func (m *Monitor) Heard(envs []*wire.Envelope, by []group.ID) {
	m.voters.reading = true
	for i, env := range envs {
		if env.Sender != by[i] {
			continue
		}
		m.voters.heard(env, group.ID(m.opts.Config.Node.ID))
		if env.Kind == wire.KindSummary {
			m.ages.clocks[env.Sender.Index()].heard(env.Msg.(*wire.Summary), time.Now())
		}
	}
}

// Output records an output of the host, except for its deliveries.
func (m *Monitor) Output(now clock.Instant, out *host.Output) {
	m.opts.Updates.Drop(out.Refused...)
	if out.Stable != nil {
		m.ages.isStable()
	}
	m.logWarnings(out)
	for i := range out.Events {
		m.views.note(&out.Events[i], out.Suspicions)
		m.Event(now, &out.Events[i])
	}
}

// Executed records deliveries, including those of a replay.
func (m *Monitor) Executed(all []effect.Delivery) {
	m.opts.Updates.execute(group.ID(m.opts.Config.Node.ID), all)
}

// Tick must be called once a second. queued is the number of accepted updates that the host has not taken yet.
func (m *Monitor) Tick(h *host.Host, queued int) {
	s := h.Core().Status()
	m.compareClocks()
	m.lag.sample(s.Executed, s.Target, m.opts.Warnings)
	m.opts.Updates.tick()
	m.sampleRoundTrip(s.Judgement.Acceptable)
	m.voters.sample(s.Executed-min(s.Executed, uint64(m.behindOrdinals())), m.RoundTrip())
	own := s.Lanes[m.opts.Config.Node.ID-1]
	paced := s.Paced.Has(group.ID(m.opts.Config.Node.ID)) // a wait for its own rate limit is not a stall
	waiting := queued+s.Pending > 0 && !paced || own.Held > own.Executed
	m.ages.updates.sample(waiting, own.Executed)
	m.ages.sampleOrdering(waiting, s.Executed, s.Target)
}

// Calendar gives the host the wall-clock time, and logs a jump. Call it once a second and after every wait: until the
// host knows that the machine was suspended, new updates appear to come from the future.
func (m *Monitor) Calendar(now clock.Instant, h *host.Host, c *clock.Real) {
	j := c.Jumps()
	wall := c.Wall() + int64(now) + int64(j.Slept) + int64(j.Set)
	m.ages.orderedAt(h.Ordered(), now, wall)
	if step, moved := h.Calendar(now, wall); moved {
		m.ages.forgetClocks()
		m.opts.Log.Warn("the system clock jumped, or the machine was suspended; the replica continues with the new time",
			"by", step.Round(time.Millisecond), "slept", j.Slept.Round(time.Millisecond))
	}
}

// WrapLog returns a log whose commits are timed.
func (m *Monitor) WrapLog(log storage.Log) storage.Log {
	return timed{log, &m.ages.commits, m.opts.Disk}
}

// ViewChanges returns the number of views that were installed in this epoch.
func (m *Monitor) ViewChanges() uint64 { return m.installed.Load() }

// Counters returns the counts of steps and ignored messages.
func (m *Monitor) Counters() Counters {
	c := Counters{Steps: map[string]uint64{}, StepTimes: m.steps.snapshot(), StepNanos: m.steps.total.Load(),
		Ignored: m.ignored()}
	for kind, name := range inputNames {
		c.Steps[name] = m.inputs[kind].Load()
	}
	return c
}

// Updates returns the update statistics, with the latency bound that follows from j.
func (m *Monitor) Updates(j *Judgement) Updates {
	s := m.opts.Updates.status()
	s.setBound(m.opts.Shared, &m.opts.Config, j)
	return s
}

// sampleRoundTrip takes the lower of two successive values, because a Byzantine replica's report can count at the start
// of a view, until those of the correct replicas have arrived.
func (m *Monitor) sampleRoundTrip(acceptable time.Duration) {
	if known(acceptable) == nil {
		acceptable = 0
	}
	if confirmed := min(m.acceptable, acceptable); confirmed > 0 {
		m.opts.Updates.roundTrip.Store(int64(confirmed))
	}
	m.acceptable = acceptable
}

// Acceptable returns the last acceptable turnaround time of any view or epoch, or 0 before the first.
func (m *Monitor) Acceptable() time.Duration { return time.Duration(m.opts.Updates.roundTrip.Load()) }

// RoundTrip returns the last agreed round-trip time of any view or epoch. It is 0 unless it exceeds suspect.floor,
// which is a setting and no measurement. Any goroutine may call it.
func (m *Monitor) RoundTrip() time.Duration {
	if agreed := m.Acceptable(); agreed > m.opts.Config.Node.Suspect.Floor {
		return agreed
	}
	return 0
}

// Started returns the time at which the replica started this epoch.
func (m *Monitor) Started() time.Time { return m.started }
