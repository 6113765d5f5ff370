package clock

import (
	"sync"
	"sync/atomic"
	"time"
)

// Jumps is what an Instant does not show: it stands still while the machine sleeps, and knows nothing of the calendar.
type Jumps struct {
	Slept time.Duration // how long the machine has slept
	Set   time.Duration // how far the calendar was set besides; negative: back
}

// notable is the least change of the calendar that Jumps tells of.
const notable = 10 * time.Millisecond

// jumps is what a Real knows of its machine.
type jumps struct {
	mu    sync.Mutex // held to change known
	known atomic.Pointer[known]
	slept atomic.Int64 // pretended by a test, as set is
	set   atomic.Int64
}

// known is what the machine said when its calendar last moved against Instants.
type known struct {
	Jumps
	moved  time.Duration // how far it has moved since the clock started
	asleep time.Duration // how long the machine has slept since it was started, if it says that
}

// Jumps tells what has happened since the clock started. The calendar time of an Instant i is Wall() + i + Slept + Set now. It costs
// no more than reading the time twice, and is safe for concurrent use. Linux and macOS say how long the machine slept; on other
// systems the calendar is a hint: all that it goes forward counts as sleep.
func (r *Real) Jumps() Jumps {
	if k := r.jumps.known.Load(); (r.moved() - k.moved).Abs() < notable {
		return k.Jumps
	}
	r.jumps.mu.Lock()
	defer r.jumps.mu.Unlock()
	k := r.jumps.known.Load().next(r.read())
	r.jumps.known.Store(&k)
	return k.Jumps
}

// Pretend is for tests: it is as if the machine had slept, or somebody had set its calendar, just now.
func (r *Real) Pretend(j Jumps) {
	r.jumps.slept.Add(int64(j.Slept))
	r.jumps.set.Add(int64(j.Set))
}

// next is what is known after another reading; told says whether the machine knows how long it slept.
func (k known) next(moved, asleep time.Duration, told bool) known {
	step := moved - k.moved
	if step.Abs() < notable {
		return k // the thread had to wait between two clocks when it looked first
	}
	slept := step
	if told {
		slept = asleep - k.asleep
	}
	if slept < notable {
		slept = 0
	}
	return known{Jumps{Slept: k.Slept + slept, Set: k.Set + step - slept}, moved, asleep}
}

// moved is how far the calendar has moved against Instants since the clock started.
func (r *Real) moved() time.Duration {
	now := time.Now()
	moved := now.Round(0).Sub(r.start.Round(0)) - now.Sub(r.start) // Round strips the monotonic reading
	return moved + time.Duration(r.jumps.slept.Load()+r.jumps.set.Load())
}

// read reads all clocks of the machine, again if this thread had to wait in between: that would look like a jump.
func (r *Real) read() (moved, slept time.Duration, told bool) {
	for {
		began := r.Now()
		moved = r.moved()
		slept, told = asleep()
		if r.Now().Sub(began) < notable/2 {
			return moved, slept + time.Duration(r.jumps.slept.Load()), told
		}
	}
}
