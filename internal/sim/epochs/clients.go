package epochs

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/check"
	"github.com/primebft/prime/internal/sim/kernel"
)

// askers are the clients of a dynasty. Each has a few updates under way, and brings them to one replica after the other
// until one is executed.
type askers struct {
	all  [3]asker
	turn int
	done []wire.Update // the last that were executed
}

// asker is one client.
type asker struct {
	last uint64
	open []*asked
}

// asked is an update under way.
type asked struct {
	update wire.Update
	at     clock.Instant // when it was submitted last
}

func (a *askers) find(key check.UpdateKey) (client *asker, at int) {
	for i := range a.all {
		for k, u := range a.all[i].open {
			if u.update.Client == key.Client && u.update.Seq == key.Seq {
				return &a.all[i], k
			}
		}
	}
	return nil, 0
}

func (a *askers) awaits(key check.UpdateKey) bool {
	c, _ := a.find(key)
	return c != nil
}

func (a *askers) waiting() (count int) {
	for i := range a.all {
		count += len(a.all[i].open)
	}
	return count
}

func (a *askers) executed(key check.UpdateKey) {
	if c, at := a.find(key); c != nil {
		a.done = append(a.done[max(0, len(a.done)-15):], c.open[at].update)
		c.open = append(c.open[:at:at], c.open[at+1:]...)
	}
}

// submit lets a client submit an update, or one that it submitted before again.
func (y *dynasty) submit() {
	y.After(kernel.Span(y.Rand, 0, 2*y.plan.pause), y.submit)
	a := &y.clients
	a.turn++
	i := a.turn % len(a.all)
	c := &a.all[i]
	s := y.sites[y.Rand.IntN(len(y.sites))]
	if s.term == nil || s.Byzantine() {
		return
	}
	if n := len(a.done); n > 0 && y.Rand.IntN(4) == 0 { // its client has not heard the result
		s.submit(a.done[y.Rand.IntN(n)])
		return
	}
	if len(c.open) < 3 && (y.FaultPhase() || !y.content() || y.turns.taken) {
		if c.last++; c.last == 1 {
			c.last = uint64(y.Calendar()) / 1000 // as those of real clients
		}
		c.open = append(c.open, &asked{wire.Update{Client: kernel.ClientID(i), Seq: c.last,
			Payload: kernel.Payload(y.Rand, 100)}, y.Now})
		y.report.Updates++
		y.report.Accepted++
		s.submit(c.open[len(c.open)-1].update)
		return
	}
	for _, u := range c.open {
		if y.Now.Sub(u.at) > 300*time.Millisecond {
			u.at = y.Now
			s.submit(u.update)
			return
		}
	}
}
