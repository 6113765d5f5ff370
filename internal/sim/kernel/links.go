package kernel

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// line is a class of messages that has its own datagram link.
type line struct {
	class  wire.Class
	yields bool
}

var lines = []line{{wire.Timely, false}, {wire.Bounded, false}, {wire.Recon, false}, {wire.Bounded, true}}

// tagSize is the size of the index in Links.sent that replaces a message's content in datagrams.
const tagSize = 8

// LinkPlan describes the links of a simulation, and connects them to it.
type LinkPlan struct {
	Profile  wan.Profile
	Replicas int
	Seed     uint64
	// Datagrams packs messages as real replicas do. A message that is too large, or precedes the handshake, uses the TLS
	// stream, which loses nothing. Without Datagrams, each message is one packet.
	Datagrams bool

	Now     *clock.Instant
	Queue   *EventQueue // receives events of the kind Transit; the simulation calls their Do
	Crashed func(group.ID) bool
	Arrive  func(clock.Instant, Event)
	Fail    func(error)
}

// Links carries messages over the delays, rates and queues of package wan.
type Links struct {
	LinkPlan
	Senders []*Sender // by group.ID.Index

	sent     []Event   // messages in datagrams, by tag; Env is nil once one has arrived
	received group.Set // replicas that have received a datagram since their last flush
	spare    []byte
}

// Sender has the outgoing links of one replica.
type Sender struct {
	Traffic
	Port  *wan.Port[packet]
	Lines [][]*datagram.Link // by receiver and line; nil for itself, and without datagrams

	armed   clock.Instant // the time of its next event
	transit func()
}

// Traffic counts a sender's bytes, including headers.
type Traffic struct{ Offered, Repair, Dropped uint64 }

// packet is a whole message, or a datagram between the event's replicas.
type packet struct {
	Event
	line line
	body []byte
}

// NewLinks connects the replicas.
func NewLinks(plan LinkPlan) (*Links, error) {
	l := &Links{LinkPlan: plan, spare: make([]byte, 0, datagram.BodySize)}
	for i := range l.Replicas {
		port, err := wan.NewPort(l.Profile, i+1, l.Replicas, l.Seed, 0, l.land)
		if err != nil {
			return nil, err
		}
		s := &Sender{Port: port, Lines: make([][]*datagram.Link, l.Replicas), armed: clock.Never,
			transit: func() { l.transit(group.FromIndex(i)) }}
		for to := range s.Lines {
			shared := datagram.NewShared(0)
			for k := 0; l.Datagrams && to != i && k < len(lines); k++ {
				o := datagram.Options{Class: lines[k].class, Secret: [16]byte{byte(i), byte(to), byte(k)}, Shared: shared}
				s.Lines[to] = append(s.Lines[to], datagram.New(0, o))
			}
		}
		l.Senders = append(l.Senders, s)
		l.arm(group.FromIndex(i))
	}
	return l, nil
}

// Send queues the message of an event, whose class is in Arg. Call Flush after the sender's last message.
func (l *Links) Send(e Event) {
	class, size := wire.Class(e.Arg), len(e.Env.Raw)
	p := packet{Event: e, line: line{class, e.Env.Kind.Yields()}}
	link := l.link(e.From, e.Node, line{class, p.line.yields && class == wire.Bounded})
	if packable := datagram.Fits(size) && size >= tagSize; link == nil || !packable || !link.Up() {
		l.offer(p, size)
		return
	}
	message := make([]byte, size)
	binary.LittleEndian.PutUint64(message, uint64(len(l.sent)))
	l.sent = append(l.sent, e)
	link.Send(*l.Now, message)
}

// link returns one end of a datagram link, or nil if there is none.
func (l *Links) link(at, other group.ID, of line) *datagram.Link {
	if i := slices.Index(lines, of); l.Datagrams && i >= 0 {
		return l.Senders[at.Index()].Lines[other.Index()][i]
	}
	return nil
}

func (l *Links) offer(p packet, size int) {
	s, to, bytes := l.Senders[p.From.Index()], int(p.Node), uint64(wan.WireBytes(size))
	overflow := s.Port.Counters(to).Overflow
	switch {
	case l.Datagrams && p.body == nil:
		s.Port.OfferStream(*l.Now, to, p.line.class, p.line.yields, size, p)
	case p.line.yields:
		s.Port.OfferLast(*l.Now, to, p.line.class, size, p)
	default:
		s.Port.Offer(*l.Now, to, p.line.class, size, p)
	}
	s.Offered += bytes
	if p.line.class == wire.Recon {
		s.Repair += bytes
	}
	if s.Port.Counters(to).Overflow > overflow {
		s.Dropped += bytes
	}
}

// Flush sends a replica's datagrams that are due, and the answers to those that arrive at once.
func (l *Links) Flush(from group.ID) {
	for l.drain(from); l.received != 0; {
		for id := range l.received.All() {
			l.received = l.received.Without(id)
			l.drain(id)
		}
	}
}

func (l *Links) drain(from group.ID) {
	for to, links := range l.Senders[from.Index()].Lines {
		for i, link := range links {
			for !l.Crashed(from) && link.Deadline(*l.Now) <= *l.Now {
				l.spare = link.Next(*l.Now, l.spare[:0], true)
				if len(l.spare) > 0 { // otherwise only its timers have advanced
					p := packet{Event{From: from, Node: group.FromIndex(to)}, lines[i], slices.Clone(l.spare)}
					l.offer(p, len(p.body)+datagram.Overhead)
				}
			}
		}
	}
	l.arm(from)
}

// arm schedules the next event of a sender.
func (l *Links) arm(from group.ID) {
	s := l.Senders[from.Index()]
	next := s.Port.Next()
	for _, links := range s.Lines {
		for i := 0; i < len(links) && !l.Crashed(from); i++ {
			next = min(next, links[i].Deadline(*l.Now))
		}
	}
	if next < s.armed {
		s.armed = next
		l.Queue.Push(Event{At: next, Kind: Transit, Do: s.transit})
	}
}

func (l *Links) transit(from group.ID) {
	if s := l.Senders[from.Index()]; s.armed == *l.Now { // otherwise an earlier event has done the work
		s.armed = clock.Never
		s.Port.Advance(*l.Now)
		l.Flush(from)
	}
}

func (l *Links) land(at clock.Instant, _ int, p packet) {
	if p.body == nil {
		l.Arrive(at, p.Event)
		return
	}
	if l.Crashed(p.Node) {
		return
	}
	var twice error
	err := l.link(p.Node, p.From, p.line).Receive(at, p.body, true, func(message []byte) {
		if e := &l.sent[binary.LittleEndian.Uint64(message)]; e.Env == nil {
			twice = errors.New("a message arrived twice")
		} else {
			l.Arrive(at, *e)
			*e = Event{}
		}
	})
	if err = errors.Join(twice, err); err != nil {
		l.Fail(fmt.Errorf("the datagram link between %s and %s reports a protocol violation: %w", p.From, p.Node, err))
	}
	l.received = l.received.With(p.Node)
}
