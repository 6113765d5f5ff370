package sim

import (
	"math/rand/v2"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage/fault"
	"github.com/primebft/prime/storage/file"
)

// dweller is a replica of a soak simulation: its machine, its state in the checker, and the scenario of its driver.
type dweller struct {
	*driver // of its current or last process
	life    *life
	state   *hashApp

	up     bool
	times  int                       // that it has stopped: what belongs to another start is of no use
	asleep clock.Instant             // until then the machine sleeps, and its clock is paused
	skew   time.Duration             // of its calendar
	queue  []func(now clock.Instant) // what came while it took nothing new

	disk      *fault.Disk // nil: the replica is Byzantine
	stored    checkpointStore
	commit    time.Duration // that one takes at most
	snapshot  time.Duration // likewise
	fails     bool          // half of its checkpoints come to nothing
	lacking   time.Duration // for how long it has waited for a state, see judge.waits
	held      clock.Instant // since when it takes nothing new, up to the last look; 0: it does
	holding   time.Duration // for how long
	shortened int
	made      int

	pending map[updateKey]*lifeUpdate // accepted and not executed
}

// liar reports whether the replica does not follow the protocol.
func (d *dweller) liar() bool { return d.disk == nil }

// settle makes a replica that has never run.
func (l *life) settle(id group.ID) (*dweller, error) {
	d := &dweller{life: l, commit: l.plan.commit, snapshot: l.plan.snapshot, pending: map[updateKey]*lifeUpdate{}}
	if l.plan.liars[id] == nil {
		d.disk = fault.New(rand.New(rand.NewPCG(l.options.Seed, 300+uint64(id))))
	}
	return d, l.open(d, id)
}

// open starts a process of a replica with what its disk has.
func (l *life) open(d *dweller, id group.ID) error {
	p := l.plan
	r, err := newDriver(d, l.setup, l.keys[id.Index()], localSettings(id, p.node, l.setup.cluster), &d.stored)
	if err != nil {
		return err
	}
	d.state = &hashApp{}
	r.attach(newApplication(d.state, smallQueues))
	replay := false
	if d.liar() {
		err = r.start()
	} else {
		o := file.Options{SegmentBytes: max(64<<10, p.log/32), Disk: d.disk, MaxBytes: p.log, Salt: uint32(id)}
		replay, err = r.open(id.String(), o, host.Log{MaxBytes: p.log}, d.times > 0)
	}
	if err != nil {
		return err
	}
	if d.driver, d.up = r, true; d.liar() {
		r.corrupt(adversary{attacks: p.liars[id], pause: 100 * time.Millisecond,
			rng: rand.New(rand.NewPCG(l.options.Seed, 400+uint64(id)))})
	}
	if !replay {
		return nil
	}
	l.starts++
	if err := r.replay(); err != nil {
		return err
	}
	r.apply(r.resumption(r.settings.Timing))
	return nil
}

func (d *dweller) now() clock.Instant { return d.life.now }

func (d *dweller) calendar() int64 { return calendar + int64(d.life.now) + int64(d.skew) }

func (d *dweller) fail(format string, args ...any) { d.life.fail(format, args...) }

// step drops an input if the replica is down, and delays it while the machine sleeps.
func (d *dweller) step(input func(now clock.Instant)) {
	l, times := d.life, d.times
	if d.asleep > l.now {
		l.at(d.asleep, func() {
			if d.times == times {
				d.step(input)
			}
		})
		return
	}
	if !d.up {
		return
	}
	l.judge.holds(d)
	d.host.Calendar(d.local(), d.calendar())
	d.apply(input)
	for len(d.queue) > 0 && d.up && !d.host.Congested() {
		next := d.queue[0]
		d.queue = d.queue[1:]
		d.apply(next)
	}
	d.arm()
}

// bring lets a replica have something from outside, if it is there, once it takes anything new. Only so much waits.
func (d *dweller) bring(input func(now clock.Instant)) {
	d.step(func(now clock.Instant) {
		switch {
		case !d.host.Congested():
			input(now)
		case len(d.queue) < 4096:
			d.queue = append(d.queue, input)
		}
	})
}

func (d *dweller) schedule(t task, done func()) {
	d.life.at(t.end(d.life.now, d.life.rng, d.commit, d.snapshot), done)
}

// end returns when a task ends on a machine whose WAL commits and checkpoints take at most the given times.
func (t task) end(now clock.Instant, rng *rand.Rand, commit, snapshot time.Duration) clock.Instant {
	switch {
	case t.kind == wake:
		return t.at
	case t.kind == synced:
		return now.Add(span(rng, commit/2, commit))
	case t.kind == checkpointed:
		return now.Add(span(rng, snapshot/4, snapshot))
	case t.retry:
		return now.Add(50 * time.Millisecond)
	case t.kind == fetched:
		return now.Add(time.Millisecond)
	}
	return now.Add(10 * time.Microsecond)
}

func (d *dweller) committed(w *host.Write, err error, input func(now clock.Instant)) {
	if err == nil && w.Drop > 0 {
		d.shortened++
	}
	d.step(input)
}

func (d *dweller) completes(*stored) bool {
	if d.fails && d.life.rng.IntN(2) == 0 {
		return false
	}
	d.made++
	return true
}

func (d *dweller) observe(out *host.Output) bool {
	switch l := d.life; {
	case d.liar():
	case out.Diverged != nil:
		l.fail("%s has diverged: %+v", d.id, out.Diverged)
		return false
	case out.Failed != nil:
		l.note("%s stops: %v", d.id, out.Failed)
		l.judge.broken(d, out.Failed)
		l.stop(d)
		return false
	default:
		l.judge.seen(d, out)
	}
	return true
}

func (d *dweller) replayed(e *wal.Entry, _ *effect.Output) error {
	if e == nil {
		d.life.images++
	}
	return nil
}

func (d *dweller) delivered(e *effect.Delivery) {
	if e.Quiet || d.liar() {
		return
	}
	switch err := d.state.follows(e); {
	case err != nil:
		d.life.fail("%s %v", d.id, err)
	case e.Jump != nil:
		d.life.judge.jumped(d)
	default:
		d.life.judge.executed(d, e)
	}
}

func (d *dweller) send(sends []effect.Send, signed []*wire.Envelope) {
	l := d.life
	for i, env := range signed {
		s := sends[i]
		for to := range s.To.All() {
			other := l.lives[to.Index()]
			times := other.times
			if other == d {
				l.after(0, func() {
					if d.times == times {
						d.step(func(now clock.Instant) { d.host.Own(now, env, s.Msg) })
					}
				})
				continue
			}
			if !other.up || d.liar() && !l.setup.accepts(d.id, env) {
				continue
			}
			l.at(l.network.arrivals(nil, l.now, d.id, to, s.Class, false)[0], func() {
				if other.times == times {
					other.bring(func(now clock.Instant) { other.host.Hear(now, env, d.id) })
				}
			})
		}
	}
}

func (d *dweller) source(lacks *effect.Stable) (c *stored, retry bool) {
	if lacks.Ordinal <= d.state.ordinal {
		return nil, false
	}
	for _, other := range d.life.lives {
		if c := other.stored.match(lacks.Ordinal, lacks.Digest); c != nil && other.up && !other.liar() {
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
	d.end()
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
	if err := l.open(d, d.id); err != nil {
		l.fail("%s cannot start again: %v", d.id, err)
		return
	}
	l.judge.changed()
	d.arm()
}
