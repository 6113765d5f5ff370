package soak

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/kernel"
)

// someone is a correct replica that runs; nil if none does.
func (l *life) someone() *dweller {
	for range 20 {
		if d := l.lives[l.rng.IntN(len(l.lives))]; d.up && !d.liar() {
			return d
		}
	}
	return nil
}

// second looks at all replicas once a second.
func (l *life) second() {
	l.after(time.Second, l.second)
	l.judge.look()
	if l.options.Long > 0 || l.options.Delivered {
		l.over = time.Duration(l.now) >= l.plan.long
		return
	}
	if l.over = l.aged(); !l.over && time.Duration(l.now) > 6*time.Hour {
		r := l.report()
		l.fail("limits reached too rarely in six hours: checkpoints %d, log %d, sessions %d, history %d",
			r.Checkpoints, r.Shortened, r.Sessions, r.History)
	}
}

// aged reports whether every limit has been gone through often enough.
func (l *life) aged() bool {
	r := l.report()
	return min(r.Checkpoints, r.Shortened, r.Sessions, r.History) >= Turns
}

// trouble lets something happen that happens in years.
func (l *life) trouble() {
	l.after(kernel.Span(l.rng, l.plan.trouble/2, 2*l.plan.trouble), l.trouble)
	d := l.someone()
	if d == nil {
		return
	}
	long := kernel.Span(l.rng, l.plan.trouble/4, 2*l.plan.trouble)
	switch kind := l.rng.IntN(13); kind {
	case 0:
		l.slowDisks(long, d)
	case 1:
		l.slowDisks(long, l.lives...)
	case 2:
		l.slowSnapshots(long, d)
	case 3:
		l.slowSnapshots(long, l.lives...)
	case 4, 5:
		l.note("%s is killed", d.ID)
		l.away(d, kernel.Span(l.rng, 0, 2*time.Second))
	case 6:
		l.note("all replicas lose power")
		for _, other := range l.lives {
			l.away(other, kernel.Span(l.rng, 0, 2*time.Second))
		}
	case 7:
		l.blackout(long)
	case 8:
		l.sleep(long, d)
	case 9:
		l.sleep(kernel.Choose(l.rng, long, 11*time.Minute), l.lives...)
	case 10:
		l.failing(long)
	default:
		l.mishap(d, long)
	}
	l.judge.troubles++
	l.judge.changed()
}

// slowDisks lets commits take long for a while.
func (l *life) slowDisks(long time.Duration, on ...*dweller) {
	takes := kernel.Choose(l.rng, 10*time.Millisecond, 70*time.Millisecond, 200*time.Millisecond, 500*time.Millisecond)
	l.note("commits of %d replicas take up to %v for %v", len(on), takes, long)
	for _, d := range on {
		d.commit = takes
	}
	l.after(long, func() {
		for _, d := range on {
			d.commit = l.plan.commit
		}
		l.judge.changed()
	})
}

// slowSnapshots lets checkpoints take longer than it takes until the next one is due.
func (l *life) slowSnapshots(long time.Duration, of ...*dweller) {
	takes := kernel.Choose(l.rng, 300*time.Millisecond, time.Second, 3*time.Second)
	l.note("checkpoints of %d replicas take up to %v for %v", len(of), takes, long)
	for _, d := range of {
		d.snapshot = takes
	}
	l.after(long, func() {
		for _, d := range of {
			d.snapshot = l.plan.snapshot
		}
	})
}

// failing lets half of all checkpoints come to nothing: their disks are full, or the application has no snapshot.
func (l *life) failing(long time.Duration) {
	l.note("half of all checkpoints fail for %v", long)
	set := func(to bool) {
		for _, d := range l.lives {
			d.fails = to
		}
	}
	set(true)
	l.after(long, func() {
		set(false)
		l.judge.recovered = max(l.judge.recovered, l.now.Add(l.recovery()))
	})
}

// away stops a replica, and starts it again later.
func (l *life) away(d *dweller, long time.Duration) {
	if d.liar() {
		return
	}
	power := l.rng.IntN(2) == 0
	l.stop(d)
	l.after(long, func() { l.start(d, power) })
}

// blackout lets so many replicas be away that there is no quorum for long; then exactly a quorum is there, and the
// others come later.
func (l *life) blackout(long time.Duration) {
	long *= 4
	l.note("there is no quorum for %v", long)
	order, back := l.rng.Perm(len(l.lives)), 0
	for _, i := range order {
		if d := l.lives[i]; !d.liar() && back <= l.plan.group.N()-l.plan.group.Quorum() {
			later := long
			if back > 0 && l.rng.IntN(2) == 0 {
				later += kernel.Span(l.rng, 0, long)
			}
			l.away(d, later)
			back++
		}
	}
}

// sleep lets a machine sleep: its processes stand still, and so does their clock, but not the calendar.
func (l *life) sleep(long time.Duration, all ...*dweller) {
	l.note("%d machines are suspended for %v", len(all), long)
	for _, d := range all {
		if d.asleep > l.now {
			continue
		}
		d.asleep, d.held = l.now.Add(long), 0
		d.Offset += clock.Instant(long)
		d.Armed = clock.Never
		for _, u := range d.pending {
			u.allowed += long + momentOfGrace // nobody else gives these results
		}
		times := d.times
		l.after(long, func() {
			if d.times == times {
				l.judge.changed()
				d.Arm()
			}
		})
	}
}

// mishap sets a clock wrong for a while, or fills a disk.
func (l *life) mishap(d *dweller, long time.Duration) {
	if l.rng.IntN(2) == 0 {
		d.skew = kernel.Choose(l.rng, -24*time.Hour, -11*time.Minute, 2*time.Second, 11*time.Minute, time.Hour)
		l.note("the wall clock of %s is off by %v for %v", d.ID, d.skew, long)
		l.after(long, func() { d.skew = 0 })
		return
	}
	d.disk.Room = l.rng.IntN(10_000)
	l.note("the disk of %s is full for %v", d.ID, long)
	l.after(long, func() {
		d.disk.Room = -1
		l.start(d, false)
	})
}
