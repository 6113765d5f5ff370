package soak

import (
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/driver"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/storage/fault"
	"github.com/primebft/prime/storage/file"
)

// dweller is a replica of a soak simulation: its machine, its state in the checker, and the scenario of its driver.
type dweller struct {
	*driver.Driver // of its current or last process
	life           *life
	state          *driver.HashApp

	up     bool
	times  int                       // that it has stopped: what belongs to another start is of no use
	asleep clock.Instant             // until then the machine sleeps, and its clock is paused
	skew   time.Duration             // of its calendar
	queue  []func(now clock.Instant) // what came while it took nothing new

	disk      *fault.Disk // nil: the replica is Byzantine
	stored    driver.CheckpointStore
	commit    time.Duration // that one takes at most
	snapshot  time.Duration // likewise
	maxCommit time.Duration // the highest value of commit that the current process has used
	fails     bool          // half of its checkpoints come to nothing
	lacking   time.Duration // for how long it has needed a checkpoint while a quorum was present
	recovery  time.Duration // how much of that it may spend recovering
	held      clock.Instant // since when it takes nothing new, up to the last look; 0: it does
	holding   time.Duration // for how long
	shortened int
	made      int

	pending map[check.UpdateKey]*lifeUpdate // accepted and not executed
}

// liar reports whether the replica does not follow the protocol.
func (d *dweller) liar() bool { return d.disk == nil }

// settle makes a replica that has never run.
func (l *life) settle(id group.ID) (*dweller, error) {
	d := &dweller{life: l, commit: l.plan.commit, snapshot: l.plan.snapshot, pending: map[check.UpdateKey]*lifeUpdate{}}
	if l.plan.liars[id] == nil {
		d.disk = fault.New(rand.New(rand.NewPCG(l.options.Seed, 300+uint64(id))))
	}
	return d, l.open(d, id)
}

// open starts a process of a replica with what its disk has.
func (l *life) open(d *dweller, id group.ID) error {
	p := l.plan
	r, err := driver.New(d, l.setup, l.keys[id.Index()], driver.LocalSettings(id, p.node, l.setup.Cluster), &d.stored)
	if err != nil {
		return err
	}
	d.state, d.maxCommit = &driver.HashApp{}, 0
	r.Attach(driver.NewApplication(d.state, driver.SmallQueues))
	replay := false
	if d.liar() {
		err = r.Start()
	} else {
		o := file.Options{SegmentBytes: max(64<<10, p.log/32), Disk: d.disk, MaxBytes: p.log, Salt: uint32(id)}
		replay, err = r.Open(id.String(), o, host.Log{MaxBytes: p.log}, d.times > 0)
	}
	if err != nil {
		return err
	}
	if d.Driver, d.up = r, true; d.liar() {
		r.Corrupt(driver.Adversary{Attacks: p.liars[id], Pause: 100 * time.Millisecond,
			Rand: rand.New(rand.NewPCG(l.options.Seed, 400+uint64(id)))})
	}
	if !replay {
		return nil
	}
	l.starts++
	if err := r.Replay(); err != nil {
		return err
	}
	r.Apply(r.Resumption(r.Settings.Timing))
	return nil
}

func (d *dweller) Now() clock.Instant { return d.life.now }

func (d *dweller) Calendar() int64 { return kernel.Calendar + int64(d.life.now) + int64(d.skew) }

func (d *dweller) Fail(format string, args ...any) { d.life.fail(format, args...) }

// Step drops an input if the replica is down, and delays it while the machine sleeps.
func (d *dweller) Step(input func(now clock.Instant)) {
	l, times := d.life, d.times
	if d.asleep > l.now {
		l.at(d.asleep, func() {
			if d.times == times {
				d.Step(input)
			}
		})
		return
	}
	if !d.up {
		return
	}
	l.judge.holds(d)
	d.Host.Calendar(d.Local(), d.Calendar())
	d.Apply(input)
	for len(d.queue) > 0 && d.up && !d.Host.Congested() {
		next := d.queue[0]
		d.queue = d.queue[1:]
		d.Apply(next)
	}
	d.Arm()
}

// bring lets a replica have something from outside, if it is there, once it takes anything new. Only so much waits.
func (d *dweller) bring(input func(now clock.Instant)) {
	d.Step(func(now clock.Instant) {
		switch {
		case !d.Host.Congested():
			input(now)
		case len(d.queue) < 4096:
			d.queue = append(d.queue, input)
		}
	})
}

func (d *dweller) Schedule(t driver.Task, done func()) {
	d.maxCommit = max(d.maxCommit, d.commit)
	d.life.at(t.End(d.life.now, d.life.rng, d.commit, d.snapshot), done)
}

func (d *dweller) Committed(w *host.Write, err error, input func(now clock.Instant)) {
	if err == nil && w.Drop > 0 {
		d.shortened++
	}
	d.Step(input)
}

func (d *dweller) Completes(*driver.Checkpoint) bool {
	if d.fails && d.life.rng.IntN(2) == 0 {
		return false
	}
	d.made++
	return true
}

func (d *dweller) Observe(out *host.Output) bool {
	switch l := d.life; {
	case d.liar():
	case out.Diverged != nil:
		l.fail("%s has diverged: %+v", d.ID, out.Diverged)
		return false
	case out.Failed != nil:
		l.note("%s stops: %v", d.ID, out.Failed)
		l.judge.broken(d, out.Failed)
		l.stop(d)
		return false
	default:
		l.judge.seen(d, out)
	}
	return true
}

func (d *dweller) Replayed(e *wal.Entry, _ *effect.Output) error {
	if e == nil {
		d.life.images++
	}
	return nil
}

func (d *dweller) Delivered(e *effect.Delivery) {
	if e.Quiet || d.liar() {
		return
	}
	switch err := d.state.Follows(e); {
	case err != nil:
		d.life.fail("%s %v", d.ID, err)
	case e.Jump != nil:
		d.life.judge.jumped(d)
	default:
		d.life.judge.executed(d, e)
	}
}

func (d *dweller) Send(sends []effect.Send, signed []*wire.Envelope) {
	l := d.life
	for i, env := range signed {
		s := sends[i]
		for to := range s.To.All() {
			other := l.lives[to.Index()]
			times := other.times
			if other == d {
				l.after(0, func() {
					if d.times == times {
						d.Step(func(now clock.Instant) { d.Host.Own(now, env, s.Msg) })
					}
				})
				continue
			}
			if !other.up || d.liar() && !l.setup.Accepts(d.ID, env) {
				continue
			}
			l.at(l.network.Arrivals(nil, l.now, d.ID, to, s.Class, false)[0], func() {
				if other.times == times {
					other.bring(func(now clock.Instant) { other.Hear(now, env, d.ID) })
				}
			})
		}
	}
}

func (d *dweller) Source(lacks *effect.Stable) (c *driver.Checkpoint, retry bool) {
	for _, other := range d.life.lives {
		if c := other.stored.Match(lacks.Ordinal, lacks.Digest); c != nil && other.up && !other.liar() {
			return c, false
		}
	}
	return nil, true
}

// stop ends a replica.
func (l *life) stop(d *dweller) {
	if !d.up {
		return
	}
	d.End()
	d.up, d.asleep, d.queue = false, 0, nil
	d.held, d.holding = 0, 0
	d.times++
	clear(d.pending) // their outcome is unknown
	l.judge.changed()
}

// start starts a replica again, which it always has to be able to.
func (l *life) start(d *dweller, power bool) {
	if d.up {
		return
	}
	if power {
		d.disk.PowerOff()
	}
	d.disk.Restart()
	d.disk.Room = -1
	if err := l.open(d, d.ID); err != nil {
		l.fail("%s cannot restart: %v", d.ID, err)
		return
	}
	l.judge.changed()
	d.Arm()
}
