package soak

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/preorder"
	"github.com/primebft/prime/internal/core/session"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// steady is how many clients stay. Each waits for its result before it goes on.
const steady = 4

// clients are those of a life: a few who stay, and passers-by, who submit one update each and never come again. The
// sessions of passers-by push each other out. They must not push out those of who stays, so they come no faster than
// these are served.
type clients struct {
	turn    uint64
	passers int // that have come
	stay    [steady]resident
	near    int   // runs of numbers that the table remembers for each replica
	begun   []int // by replica, how many of them may have been begun there
	settled []int // how many of those are executed, or never will be
}

// resident is a client that stays.
type resident struct {
	seq   uint64 // its last number
	done  bool   // that is executed
	at    int    // which replica it brought it to
	begun int    // there, until then
	since []int  // clients.settled when an update of this client was executed last
}

func newClients(p *lifePlan) clients {
	n := p.group.N()
	c := clients{
		near:  session.Limits{Replicas: n, Sessions: p.limits.Sessions}.Near(),
		begun: make([]int, n), settled: make([]int, n),
	}
	for i := range c.stay {
		c.stay[i] = resident{done: true, since: make([]int, n)}
	}
	return c
}

// room is how many may pass by at a replica now: the run of a client that stays is older than theirs, and goes first.
func (c *clients) room(at int) int {
	oldest := &c.stay[c.oldest(at)]
	return max(0, c.near-steady-(c.begun[at]-oldest.since[at]))
}

// oldest is the client that stays whose run a replica's next ones may push out first.
func (c *clients) oldest(at int) int {
	oldest := 0
	for i := range c.stay {
		if c.stay[i].since[at] < c.stay[oldest].since[at] {
			oldest = i
		}
	}
	return oldest
}

// executed notes an update that the cluster executes. A replica's updates are executed in the order in which it took
// them, so all that it took before this one are settled.
func (c *clients) executed(u *wire.Update) {
	for i := range c.stay {
		if r := &c.stay[i]; u.Client == kernel.ClientID(i) && u.Seq == r.seq {
			r.done = true
			c.settled[r.at] = max(c.settled[r.at], r.begun)
			r.since = slices.Clone(c.settled)
		}
	}
}

// submit lets a client that stays submit an update at some correct replica that is there, and passers-by with it.
func (l *life) submit() {
	l.after(kernel.Span(l.rng, 0, 2*l.plan.pause), l.submit)
	d := l.someone()
	c := &l.clients
	c.turn++
	if d == nil || d.asleep > l.now {
		return
	}
	client, at := int(c.turn%steady), d.ID.Index()
	if c.room(at) == 0 {
		client = c.oldest(at) // the numbers of others, too, begin runs after a loss of power
	}
	if l.judge.awaits(kernel.ClientID(client)) {
		return
	}
	r := &c.stay[client]
	if !r.done {
		c.begun[at]++ // nobody knows what became of its last number: this one may begin a run
	}
	if r.seq++; r.seq == 1 {
		// Its numbers begin at its clock and rise by one, as those of real clients. That clock is late by as much as
		// ordered time may be: the grace of real sessions covers that, the short one of a life does not.
		r.seq = l.calendar() - uint64(preorder.TimeLag/time.Microsecond)
	}
	r.done, r.at, r.begun = false, at, c.begun[at]
	updates := []wire.Update{l.update(client, r.seq)}
	l.judge.accept(d, &updates[0])
	for range min(c.room(at), l.rng.IntN(7)) {
		c.passers++
		c.begun[at]++
		updates = append(updates, l.update(steady+c.passers, l.calendar()))
	}
	l.judge.accepted += len(updates)
	d.bring(func(now clock.Instant) { d.Host.Step(now, core.Input{Submit: updates}) })
}

// calendar is what the clocks of clients say, in the unit of their numbers.
func (l *life) calendar() uint64 { return uint64(kernel.Calendar+int64(l.now)) / 1000 }

// update is one of a client.
func (l *life) update(client int, seq uint64) wire.Update {
	return wire.Update{Client: kernel.ClientID(client), Seq: seq,
		Payload: kernel.Payload(l.rng, min(l.plan.limits.UpdateBytes, 300))}
}
