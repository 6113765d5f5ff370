package world

import (
	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// parcel is what a link carries: a datagram's body, or a whole message.
type parcel struct {
	from group.ID
	kernel.Datagram
	whole *kernel.Event
}

// depart lets a message come to its link. Its class is in arg.
func (l *links) depart(e *kernel.Event) {
	if l.crashed(e.From) {
		return
	}
	sent, i, now := *e, e.From.Index(), l.world.now
	if l.posts[i].Send(now, &sent) {
		l.say(e.From)
	} else {
		l.ports[i].OfferStream(now, int(e.Node), wire.Class(e.Arg), e.Env.Kind.Yields(), len(e.Env.Raw),
			parcel{from: e.From, whole: &sent})
		l.arm(e.From)
	}
	l.answer()
}

// transit does what is due at the links of a replica, unless it was done by an earlier event.
func (l *links) transit(from group.ID) {
	i := from.Index()
	if l.armed[i] != l.world.now {
		return
	}
	l.armed[i] = clock.Never
	l.ports[i].Advance(l.world.now)
	l.say(from)
	l.answer()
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

// say lets everything leave that a replica has to send now.
func (l *links) say(from group.ID) {
	i, now := from.Index(), l.world.now
	if !l.crashed(from) {
		l.posts[i].Drain(now, func(to group.ID, d kernel.Datagram) {
			offer := l.ports[i].Offer
			if d.Yields {
				offer = l.ports[i].OfferLast
			}
			offer(now, int(to), d.Class, len(d.Body)+datagram.Overhead, parcel{from: from, Datagram: d})
		})
	}
	l.arm(from)
}

// arm makes sure that there is an event when something is due at the links of a replica next.
func (l *links) arm(from group.ID) {
	i := from.Index()
	next := l.ports[i].Next()
	if !l.crashed(from) {
		next = min(next, l.posts[i].Deadline(l.world.now))
	}
	if next < l.armed[i] {
		l.armed[i] = next
		l.world.at(next, kernel.Transit, 0, func() { l.transit(from) })
	}
}

func (l *links) crashed(id group.ID) bool {
	nodes := l.world.nodes
	return len(nodes) > 0 && nodes[id.Index()].crashed != clock.Never
}

// land takes what a link has carried to a replica.
func (l *links) land(at clock.Instant, to int, p parcel) {
	if p.whole != nil {
		l.world.receive(at, p.whole)
		return
	}
	self := group.ID(to)
	if l.crashed(self) {
		return
	}
	err := kernel.Receive(at, l.posts, p.from, self, p.Datagram, func(e *kernel.Event) { l.world.receive(at, e) })
	if err != nil {
		l.world.fail("the datagram link between %s and %s reports a protocol violation: %v", p.from, self, err)
	}
	l.heard = l.heard.With(self)
}
