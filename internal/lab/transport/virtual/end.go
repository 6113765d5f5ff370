package virtual

import (
	"encoding/binary"
	"time"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// classes are those that nodes use; each has a link of its own.
var classes = [...]wire.Class{wire.Timely, wire.Bounded, wire.Recon}

// share is the part of a link that messages are certain of which are kept until they have arrived, and at most
// get.
const share = 0.5

// end is one end of a link between two nodes: what waits, and datagrams.
type end struct {
	node    *node
	peer    int
	queue   *schedule.Scheduler
	links   [len(classes)]*datagram.Link
	session uint64 // of both nodes' lives: nobody has the keys of another one
	up      bool
	wake    clock.Instant
	held    []late

	// When the link was measured, and its counters then:
	measured      clock.Instant
	packets, lost uint64
}

// late is a frame that a compromised node keeps for a while.
type late struct {
	at    clock.Instant
	class wire.Class
	bytes []byte
}

func newEnd(n *node, peer int, rate int64) *end {
	e := &end{node: n, peer: peer, session: n.lives}
	if other := n.net.nodes[peer]; other != nil {
		e.session += other.lives // one of them has grown
	}
	e.queue = schedule.New(schedule.Options{Sources: 1, BudgetBytes: 64 << 20, RateBits: rate, ReconShare: share,
		Supply: e})
	shared := datagram.NewShared(rate)
	for i, c := range classes {
		o := datagram.Options{Class: c, Shared: shared}
		binary.LittleEndian.PutUint64(o.Secret[:], uint64(n.id)<<32|uint64(peer)<<16|uint64(c))
		binary.LittleEndian.PutUint64(o.Secret[8:], n.lives)
		e.links[i] = datagram.New(n.net.now, o)
	}
	return e
}

// Waits is the supply of the scheduler.
func (e *end) Waits(c transport.Class) bool { return e.node.relay.Waits(e.peer, c) }

// Next is the supply of the scheduler. What a compromised node makes of its frames goes by the scheduler's own
// queue.
func (e *end) Next(c transport.Class) []byte {
	now := e.node.net.now
	b := e.node.relay.Next(now, e.peer, c)
	if b == nil || e.node.tamper == nil {
		return b
	}
	for _, f := range e.node.tamper(Frame{From: e.node.id, To: e.peer, Class: c, Bytes: b}) {
		if f.After > 0 {
			e.held = append(e.held, late{now.Add(f.After), c, f.Bytes})
		} else {
			e.queue.Push(now, transport.Frame{Class: c, Bytes: f.Bytes})
		}
	}
	return nil
}

// release lets frames go that were kept for long enough, and is when the next are due.
func (e *end) release(now clock.Instant) clock.Instant {
	next, kept := clock.Never, e.held[:0]
	for _, f := range e.held {
		if f.at <= now {
			e.queue.Push(now, transport.Frame{Class: f.class, Bytes: f.bytes})
			continue
		}
		kept = append(kept, f)
		next = min(next, f.at)
	}
	e.held = kept
	return next
}

// run sends all that may be sent now.
func (e *end) run(now clock.Instant) {
	e.wake = e.release(now)
	up := true
	for _, l := range e.links {
		up = up && l.Up()
	}
	if up != e.up {
		if e.up = up; up {
			e.node.relay.Up(now, e.peer)
		} else {
			e.node.relay.Down(now, e.peer)
		}
	}
	if up && now.Sub(e.measured) >= relay.MeasureEvery {
		e.measure(now)
	}
	for e.step(now) {
	}
}

// measure tells the node how the link is.
func (e *end) measure(now clock.Instant) {
	var packets, lost uint64
	for _, l := range e.links {
		packets += l.Counters().Sent
		lost += l.Counters().Lost
	}
	e.node.relay.Measure(now, e.peer, e.links[0].RTT(), packets-e.packets, lost-e.lost)
	e.packets, e.lost, e.measured = packets, lost, now
}

// step sends one packet, of the most urgent class that has one; false if none may be sent.
func (e *end) step(now clock.Instant) bool {
	wake := e.wake
	for i, c := range classes {
		l := e.links[i]
		takes := e.up && l.Hungry() && e.queue.Waits(c, true)
		if !takes && !l.Loaded(now) {
			e.queue.Busy(c)
			if l.Unloaded(now) <= now && e.emit(now, i, false) {
				return true
			}
			wake = min(wake, max(now+1, l.Deadline(now)))
			continue
		}
		if at := e.queue.Permit(now, c); at > now {
			wake = min(wake, at)
			continue
		}
		for takes && l.Hungry() {
			frame, _ := e.queue.Pop(c, true)
			if frame == nil {
				break
			}
			e.send(now, i, frame)
		}
		if !e.emit(now, i, true) {
			e.queue.Spend(now, c, 0)
		}
		return true
	}
	e.wake = min(wake, now.Add(time.Second))
	return false
}

// send gives a frame to its link; one that is too large goes by a stream, as it would by TLS.
func (e *end) send(now clock.Instant, i int, frame []byte) {
	if datagram.Fits(len(frame)) {
		e.links[i].Send(now, frame)
		return
	}
	e.queue.Spend(now, classes[i], len(frame))
	p := packet{e.node.id, e.session, i, frame, true}
	e.node.port.OfferStream(now, e.peer, classes[i], false, len(frame), p)
}

// emit lets the next packet of a class leave, and reports whether there was one.
func (e *end) emit(now clock.Instant, i int, loaded bool) bool {
	body := e.links[i].Next(now, nil, loaded)
	if len(body) == 0 {
		return false
	}
	size := len(body) + datagram.Overhead
	const header = 28
	e.queue.Spend(now, classes[i], size+header)
	e.node.port.Offer(now, e.peer, classes[i], size, packet{e.node.id, e.session, i, body, false})
	return true
}
