package kernel

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// datagramClasses is how many classes go over datagrams between real replicas, the most urgent ones.
const datagramClasses = int(wire.Recon)

// tagSize is how many bytes of a message say which one it is.
const tagSize = 8

// Endpoint is how one replica sends and receives over emulated links: an end of a link of package datagram for each
// other replica and class, and, for what is too large for those or comes before they work, frames of a TLS stream,
// which are delayed and never lost.
type Endpoint struct {
	// by the other's index and class less one, and then that of BOUNDED messages that yield; nil for itself
	Lines [][]*datagram.Link
	sent  []*Event // by tag; nil if it has arrived, or never will
	spare []byte
}

// lineOf is the index in lines of a class.
func lineOf(class wire.Class, yields bool) int {
	if yields && class == wire.Bounded {
		return datagramClasses
	}
	return int(class) - 1
}

// classOf is the class of a line, and whether what is on it yields.
func classOf(line int) (class wire.Class, yields bool) {
	if line == datagramClasses {
		return wire.Bounded, true
	}
	return wire.Class(line + 1), false
}

func NewEndpoint(self, n int) Endpoint {
	p := Endpoint{Lines: make([][]*datagram.Link, n), spare: make([]byte, 0, datagram.BodySize)}
	for other := range n {
		if other == self {
			continue
		}
		shared := datagram.NewShared(0)
		for c := range datagramClasses + 1 {
			class, _ := classOf(c)
			o := datagram.Options{Class: class, Secret: [16]byte{byte(self), byte(other), byte(c)}, Shared: shared}
			p.Lines[other] = append(p.Lines[other], datagram.New(0, o))
		}
	}
	return p
}

// Send queues the message of an event, whose class is in Arg. It returns false if the message needs the TLS stream.
func (p *Endpoint) Send(now clock.Instant, e *Event) bool {
	class, size := wire.Class(e.Arg), len(e.Env.Raw)
	if int(class) > datagramClasses || !datagram.Fits(size) || size < tagSize {
		return false
	}
	line := p.Lines[e.Node.Index()][lineOf(class, e.Env.Kind.Yields())]
	if !line.Up() {
		return false
	}
	message := make([]byte, size) // only its size matters to a link, so its content says where to find the event
	binary.LittleEndian.PutUint64(message, uint64(len(p.sent)))
	p.sent = append(p.sent, e)
	line.Send(now, message)
	return true
}

// Datagram is a packet between two endpoints.
type Datagram struct {
	Class  wire.Class
	Yields bool
	Body   []byte
}

// Drain passes on every datagram that is due.
func (p *Endpoint) Drain(now clock.Instant, leave func(to group.ID, d Datagram)) {
	for other, lines := range p.Lines {
		for i, line := range lines {
			class, yields := classOf(i)
			for line.Deadline(now) <= now {
				p.spare = line.Next(now, p.spare[:0], true)
				if len(p.spare) > 0 { // otherwise only its timers have moved on
					leave(group.FromIndex(other), Datagram{class, yields, slices.Clone(p.spare)})
				}
			}
		}
	}
}

// Deadline returns when Drain has something to do.
func (p *Endpoint) Deadline(now clock.Instant) clock.Instant {
	next := clock.Never
	for _, lines := range p.Lines {
		for _, line := range lines {
			next = min(next, line.Deadline(now))
		}
	}
	return next
}

// Receive gives a datagram to one of all endpoints, and calls arrive with the event of each message that it completes.
func Receive(now clock.Instant, all []Endpoint, from, to group.ID, d Datagram, arrive func(*Event)) error {
	line, sent := all[to.Index()].Lines[from.Index()][lineOf(d.Class, d.Yields)], all[from.Index()].sent
	var twice error
	err := line.Receive(now, d.Body, true, func(message []byte) {
		tag := binary.LittleEndian.Uint64(message)
		if sent[tag] == nil {
			twice = errors.New("a message arrived twice")
			return
		}
		arrive(sent[tag])
		sent[tag] = nil
	})
	return errors.Join(twice, err)
}
