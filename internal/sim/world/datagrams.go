package world

import (
	"encoding/binary"
	"slices"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// parcel is what a link carries: a datagram's body, or a whole message.
type parcel struct {
	from  group.ID
	line  int // index in lines
	body  []byte
	whole *kernel.Event
}

// depart lets a message come to its link. Its class is in arg.
func (l *links) depart(e *kernel.Event) {
	if l.crashed(e.From) {
		return
	}
	sent, class, now := *e, wire.Class(e.Arg), l.world.now
	p := &l.posts[e.From.Index()]
	size, yields := len(e.Env.Raw), e.Env.Kind.Yields()
	line := kernel.LineOf(class, yields)
	if int(class) > kernel.DatagramClasses || !datagram.Fits(size) || size < kernel.TagSize ||
		!p.Lines[e.Node.Index()][line].Up() {
		l.ports[e.From.Index()].OfferStream(now, int(e.Node), class, yields, size, parcel{from: e.From, whole: &sent})
		l.arm(e.From)
		l.answer()
		return
	}
	// Bytes do not matter to a link, so they say where the message is to be found; how many there are does.
	message := make([]byte, size)
	binary.LittleEndian.PutUint64(message, uint64(len(p.Sent)))
	p.Sent = append(p.Sent, &sent)
	p.Lines[e.Node.Index()][line].Send(now, message)
	l.pump(e.From)
}

// transit does what is due at the links of a replica, unless it was done by an earlier event.
func (l *links) transit(e *kernel.Event) {
	i := e.From.Index()
	if l.armed[i] != e.At {
		return
	}
	l.armed[i] = clock.Never
	l.ports[i].Advance(l.world.now)
	l.pump(e.From)
}

// answer lets those who have been given datagrams say what follows from them.
func (l *links) answer() {
	for l.heard != 0 {
		for id := range l.heard.All() {
			l.heard = l.heard.Without(id)
			l.say(id)
		}
	}
}

// pump lets everything leave that a replica has to send now, and what others say to that.
func (l *links) pump(from group.ID) {
	l.say(from)
	l.answer()
}

// say lets everything leave that a replica has to send now.
func (l *links) say(from group.ID) {
	i, now := from.Index(), l.world.now
	if !l.crashed(from) {
		for other, lines := range l.posts[i].Lines {
			for i, line := range lines {
				l.drain(line, now, from, group.FromIndex(other), i)
			}
		}
	}
	l.arm(from)
}

// drain lets everything leave that one end of a link has to send now.
func (l *links) drain(line *datagram.Link, now clock.Instant, from, to group.ID, index int) {
	p := &l.posts[from.Index()]
	class, yields := kernel.ClassOf(index)
	offer := l.ports[from.Index()].Offer
	if yields {
		offer = l.ports[from.Index()].OfferLast
	}
	for line.Deadline(now) <= now {
		p.Spare = line.Next(now, p.Spare[:0], true)
		if len(p.Spare) == 0 {
			continue // its timers have moved on
		}
		body := slices.Clone(p.Spare)
		offer(now, int(to), class, len(body)+datagram.Overhead, parcel{from: from, line: index, body: body})
	}
}

// arm makes sure that there is an event when something is due at the links of a replica next.
func (l *links) arm(from group.ID) {
	i := from.Index()
	next := l.ports[i].Next()
	if !l.crashed(from) {
		for _, lines := range l.posts[i].Lines {
			for _, line := range lines {
				next = min(next, line.Deadline(l.world.now))
			}
		}
	}
	if next < l.armed[i] {
		l.armed[i] = next
		l.world.queue.Push(kernel.Event{At: next, Kind: kernel.Transit, From: from})
	}
}

func (l *links) crashed(id group.ID) bool {
	nodes := l.world.nodes
	return len(nodes) > 0 && nodes[id.Index()].crashed != clock.Never
}

// land takes what a link has carried to a replica.
func (l *links) land(at clock.Instant, to int, p parcel) {
	if p.whole != nil {
		l.deliver(at, p.whole)
		return
	}
	self := group.ID(to)
	if l.crashed(self) {
		return
	}
	line, sent := l.posts[self.Index()].Lines[p.from.Index()][p.line], l.posts[p.from.Index()].Sent
	err := line.Receive(at, p.body, true, func(message []byte) {
		tag := binary.LittleEndian.Uint64(message)
		if sent[tag] == nil {
			l.world.fail("a message of %s arrived twice at %s", p.from, self)
			return
		}
		l.deliver(at, sent[tag])
		sent[tag] = nil
	})
	if err != nil {
		l.world.fail("the datagram link between %s and %s reports a protocol violation: %v", p.from, self, err)
	}
	l.heard = l.heard.With(self)
}

// deliver schedules the arrival of a message that a link has delivered.
func (l *links) deliver(at clock.Instant, e *kernel.Event) {
	at = at.Add(l.world.nodes[e.Node.Index()].plan.verifyCost)
	l.world.queue.Push(kernel.Event{At: at, Kind: kernel.Arrive, Node: e.Node, From: e.From, Env: e.Env,
		Departs: e.Departs, Life: e.Life})
}
