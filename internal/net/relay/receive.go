package relay

import (
	"bytes"
	"encoding/binary"
	"errors"
	"time"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/frame"
)

// Receive takes a frame that a neighbour has sent. An error is proof that the neighbour is faulty: nothing that
// it passes on is believed for a while.
func (r *Relay) Receive(now clock.Instant, neighbour int, b []byte) error {
	i := r.index(neighbour)
	if i < 0 || len(b) == 0 {
		return errBroken
	}
	if now < r.links[i].muted {
		r.counts.Ignored++
		return nil
	}
	err := r.receive(now, i, b)
	if err != nil {
		r.links[i].muted = now.Add(quarantine)
	}
	return err
}

func (r *Relay) receive(now clock.Instant, from int, b []byte) error {
	switch b[0] {
	case kindStatuses:
		return r.hearStatuses(now, from, b[1:])
	case kindAck:
		return r.hearAck(now, from, b)
	case kindPresence:
		return r.hearPresence(now, from, b)
	case kindLinks:
		return r.hearLinks(now, from, b[1:])
	case kindSegment:
		return r.hearSegment(now, from, b)
	}
	return r.hearMessage(now, from, b)
}

// sharedBelow is the size below which a received frame may be a small part of a link's buffer.
const sharedBelow = 8 << 10

// detach copies a small frame that is to be queued. It would otherwise retain a buffer that no budget counts.
func detach(b []byte) []byte {
	if len(b) < sharedBelow {
		return bytes.Clone(b)
	}
	return b
}

// errForged is a message of another node that its source did not sign. A correct neighbour would not have
// passed it on.
var errForged = errors.New("relay: forwarded a message with an invalid signature")

// forged counts a message with a wrong signature. It proves nothing if the neighbour has another topology, which may
// have another key for the signer. Then only that signer's frames from this neighbour are ignored for a moment, so that
// forgeries cannot keep the node verifying.
func (r *Relay) forged(now clock.Instant, from, signer int) error {
	r.counts.Forged++
	if r.nodes[r.neighbours[from]].presence.Serial == r.o.Topology.Serial {
		return errForged
	}
	if signer < len(r.nodes) {
		r.links[from].paused[signer] = now.Add(forgeryPause)
	}
	return nil
}

// ignores reports whether a signer's frames from a neighbour are dropped without verification.
func (r *Relay) ignores(now clock.Instant, from, signer int) bool {
	l := &r.links[from]
	return now < l.muted || signer < len(l.paused) && now < l.paused[signer]
}

// verify reports whether a frame from a neighbour has a node's signature. An error proves the neighbour faulty.
func (r *Relay) verify(now clock.Instant, from, signer int, b []byte) (bool, error) {
	if signer == r.o.Self && b[0] != kindPresence { // it is new to this node, so an earlier run signed it
		r.counts.Foreign++
		return false, nil
	}
	if r.ignores(now, from, signer) {
		r.counts.Ignored++
		return false, nil
	}
	if !r.genuine(signer, b) {
		return false, r.forged(now, from, signer)
	}
	return true, nil
}

// lives reports whether a node exists and is in this life.
func (r *Relay) lives(node int, epoch uint64) bool {
	return node < len(r.nodes) && r.nodes[node].proof != nil && r.nodes[node].presence.Epoch == epoch
}

// hearLinks takes what a node says of its links.
func (r *Relay) hearLinks(now clock.Instant, from int, text []byte) error {
	if len(text) == 0 {
		return errBroken
	}
	signer := int(text[0])
	if r.ignores(now, from, signer) {
		r.counts.Ignored++
		return nil
	}
	pass, answer, err := r.state.Hear(now, r.neighbours[from], text)
	if err != nil {
		return r.forged(now, from, signer)
	}
	r.tell(r.all()&^fairqueue.Link(from), pass)
	r.tell(fairqueue.Link(from), answer)
	return nil
}

// parseAged decodes a frame of kindAged, and returns the message and its age on arrival.
func (r *Relay) parseAged(from int, b []byte) (*message, time.Duration, error) {
	if len(b) < agedSize || b[0] != kindAged {
		return nil, 0, errBroken
	}
	x, err := parse(b[agedSize:])
	if err != nil || x.kind != kindMessage || x.life > max(mostLife, r.o.Last) {
		return nil, 0, errBroken
	}
	return x, time.Duration(binary.LittleEndian.Uint16(b[1:]))*time.Millisecond + r.links[from].least, nil
}

// hearMessage takes a message that is worth something for a while.
func (r *Relay) hearMessage(now clock.Instant, from int, b []byte) error {
	x, age, err := r.parseAged(from, b)
	if err != nil {
		return err
	}
	if !r.lives(x.node, x.epoch) || !r.nodes[x.node].replicas.Has(x.from) {
		r.counts.Foreign++
		return nil
	}
	seen := &r.nodes[x.node].seen
	if seen.Seen(x.number) {
		r.counts.Copies++
		r.priority.Known(r.account(x.node, x.from), fairqueue.ID{Epoch: x.epoch, Number: x.number}, from)
		return nil
	}
	if age >= x.life {
		r.counts.Late++
		return nil
	}
	if ok, err := r.verify(now, from, x.node, x.raw); !ok {
		return err
	}
	seen.Add(x.number)
	r.deliver(x)
	x.raw = detach(x.raw)
	r.forward(now, x, from)
	return nil
}

// deliver gives a message to those replicas that it is for and that are attached here.
func (r *Relay) deliver(x *message) {
	if to := x.to.Intersect(r.attached); to != 0 {
		r.o.Deliver(&Delivery{x.from, to, x.class, x.payload})
	}
}

// hearSegment takes a message that is kept until it has arrived.
func (r *Relay) hearSegment(now clock.Instant, from int, b []byte) error {
	x, err := parse(b)
	if err != nil {
		return err
	}
	if !r.lives(x.node, x.epoch) || !r.lives(x.dest, x.dests) || !r.nodes[x.node].replicas.Has(x.from) {
		r.counts.Foreign++
		return nil
	}
	s := fairqueue.Segment{Pair: fairqueue.Pair{Source: x.node, Dest: x.dest},
		Session: fairqueue.Session{Source: x.epoch, Dest: x.dests}, Number: x.number, Bytes: b}
	if !r.reliable.Wants(&s, from) {
		r.counts.Copies++
		return nil
	}
	if ok, err := r.verify(now, from, x.node, b); !ok {
		return err
	}
	var links fairqueue.Links
	if x.dest != r.o.Self {
		links = r.outgoing(x)
		if !x.way.Has(r.neighbours[from], r.o.Self) {
			links = r.all() // its own way does not work: the neighbour sends it everywhere
		}
	}
	s.Bytes = detach(b)
	r.reliable.Put(now, s, links, from)
	r.rouse(links)
	if x.dest != r.o.Self {
		return nil
	}
	for {
		s, ok := r.reliable.Take(now, x.node)
		if !ok {
			return nil
		}
		if x, err := parse(s.Bytes); err == nil {
			r.deliver(x)
		}
	}
}

// hearStatuses takes how far a neighbour is with segments.
func (r *Relay) hearStatuses(now clock.Instant, from int, b []byte) error {
	if len(b)%statusSize != 0 || len(b) > statusMost*statusSize {
		return errBroken
	}
	for c := frame.Read(b); c.Len() > 0; {
		s := takeStatus(&c)
		if !r.lives(s.Source, s.Session.Source) || !r.lives(s.Dest, s.Session.Dest) {
			r.counts.Foreign++
			continue
		}
		r.reliable.Told(now, from, s)
	}
	r.rouse(fairqueue.Link(from))
	return nil
}

// hearAck takes how far a destination is with segments.
func (r *Relay) hearAck(now clock.Instant, from int, b []byte) error {
	a, err := parseAck(b)
	if err != nil {
		return err
	}
	if !r.lives(a.Source, a.Session.Source) || !r.lives(a.Dest, a.Session.Dest) {
		r.counts.Foreign++
		return nil
	}
	if !r.reliable.News(now, a, from) {
		r.counts.Copies++
		return nil
	}
	if ok, err := r.verify(now, from, a.Dest, b); !ok {
		return err
	}
	r.reliable.Acked(now, a, detach(b), from)
	r.rouse(r.all())
	return nil
}
