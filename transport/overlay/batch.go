package overlay

import (
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// How many bytes of frames share a packet, by class: small TIMELY packets go by express, and large ones spare
// signatures.
var packetBytes = [...]int{1000, 16 << 10, 32 << 10, 32 << 10}

// together is how many bytes of frames share a packet although not everybody in it is to have them all: as many
// as fit a datagram, for which nodes sign once and not for each receiver.
const together = 900

// gather is how long after a packet the next of its class leaves, so that what comes close together shares one.
// TIMELY does not wait.
const gather = 2 * time.Millisecond

// lot is a packet in the making: what several peers are to be told goes to a site once.
type lot struct {
	frames [][]byte // each once
	bytes  int
	yields bool
	to     []receiver
}

// receiver is somebody in a lot.
type receiver struct {
	partner *partner
	frames  [][]byte // for it
	which   uint64   // of the lot's they are
}

// join adds a receiver, and reports whether the lot has room for what it is to have beside the others.
func (l *lot) join(p *partner, frames [][]byte, yields bool) bool {
	r, all, bytes := receiver{partner: p, frames: frames}, slices.Clip(l.frames), l.bytes
	next := 0 // they stay in their order
	for _, f := range frames {
		for next < len(all) && (len(all[next]) != len(f) || &all[next][0] != &f[0]) {
			next++
		}
		if next == len(all) {
			all, bytes = append(all, f), bytes+len(f)
		}
		r.which |= 1 << next // nothing beyond the last bit
		next++
	}
	same := len(all) == len(l.frames) && len(frames) == len(all)
	if l.to != nil && !same && (bytes > together || len(all) > maxEnvelopes) || yields != l.yields {
		return false
	}
	l.frames, l.bytes, l.to = all, bytes, append(l.to, r)
	return true
}

// which returns a bit for each frame that a receiver gets, or 0 if it gets all.
func (l *lot) which(r *receiver) uint64 {
	if len(r.frames) == len(l.frames) {
		return 0
	}
	return r.which
}

// receivers returns the peers that get the lot's frame i.
func (l *lot) receivers(i int) (to group.Set) {
	for j := range l.to {
		if which := l.which(&l.to[j]); which == 0 || which>>i&1 != 0 {
			to = to.With(l.to[j].partner.id)
		}
	}
	return to
}

// body returns the part of a packet that follows the rows.
func (t *Transport) body(l *lot) []byte {
	b := make([]byte, 0, l.bytes+4*len(l.frames)+12+keySize*len(l.to)) // enough for one envelope
	for first, i := 0, 1; i <= len(l.frames); i++ {
		if to := l.receivers(first); i == len(l.frames) || l.receivers(i) != to {
			b, first = t.appendEnvelope(b, to, l.frames[first:i]), i
		}
	}
	return b
}

// batch sends the next frames of a class to each peer, and reports whether there were any. The caller holds mu.
func (t *Transport) batch(now clock.Instant, c transport.Class) bool {
	if t.busy(c) {
		return false
	}
	var lots []*lot
	for _, p := range t.partners {
		if p == nil {
			continue
		}
		frames, yields := p.load(now, c, packetBytes[c-1])
		if len(frames) == 0 {
			continue
		}
		if last := len(frames) - 1; last > 0 && len(frames[last]) > MaxFrame-packetBytes[c-1] {
			lots, frames = pack(lots, p, frames[:last], yields), frames[last:] // together they may exceed MaxPacket
		}
		lots = pack(lots, p, frames, yields)
	}
	for _, l := range lots {
		t.sendLot(c, l)
	}
	return len(lots) > 0
}

// pack adds frames for a peer to the first lot that has room for them, or to a new one.
func pack(lots []*lot, p *partner, frames [][]byte, yields bool) []*lot {
	if slices.ContainsFunc(lots, func(l *lot) bool { return l.join(p, frames, yields) }) {
		return lots
	}
	l := &lot{yields: yields}
	l.join(p, frames, yields)
	return append(lots, l)
}

// busy reports whether all nodes have enough of a class. The caller holds mu.
func (t *Transport) busy(c transport.Class) bool {
	if c == transport.Timely || c == transport.Bulk {
		return false
	}
	return !slices.ContainsFunc(t.nodes, func(a *attachment) bool { return a.up && !a.busy })
}

// via is the node by which BULK for a peer goes; nil if none can be used. The caller holds mu.
func (t *Transport) via(p *partner) *attachment {
	for i := range t.nodes {
		if a := t.nodes[(p.via+i)%len(t.nodes)]; a.up {
			return a
		}
	}
	return nil
}

// sendLot sends a packet with frames. The caller holds mu.
func (t *Transport) sendLot(c transport.Class, l *lot) {
	frames := t.body(l)
	h := header{packetEncrypted, c, t.life, len(l.to)}
	sum := common(h, frames)
	b := h.append(make([]byte, 0, headerSize+len(l.to)*(parcelSize+tagSize)+len(frames)))
	to, ways := group.Set(0), map[*attachment]group.Set{}
	for i := range l.to {
		p := l.to[i].partner
		x := p.leave(c, l.to[i].frames)
		row := x.append(nil)
		b = append(append(b, row...), p.secret.tag(group.ID(t.o.Self), p.id, row, sum)...)
		if c == transport.Bulk {
			a := t.via(p)
			ways[a] = ways[a].With(p.id)
		}
		to = to.With(p.id)
	}
	b = append(b, frames...)
	if c != transport.Bulk {
		t.everywhere(c, l.yields, to, b)
		return
	}
	for a, to := range ways {
		a.send(appendSend(nil, c, l.yields, to, b))
	}
}

// everywhere sends a packet by all nodes, which share the ways to the others: the first copy counts. The caller
// holds mu.
func (t *Transport) everywhere(c transport.Class, yields bool, to group.Set, packet []byte) {
	for _, a := range t.nodes {
		if a.up {
			a.send(appendSend(nil, c, yields, to, packet))
		}
	}
}

// report tells peers how far frames have come, if that is due for any, and is when it will be next. Whoever has not
// been told for a while is told as well: nodes sign and verify one packet instead of many. The caller holds mu.
func (t *Transport) report(now clock.Instant) clock.Instant {
	next := clock.Never
	for _, p := range t.partners {
		if p != nil && p.present {
			next = min(next, p.due(now))
		}
	}
	if !t.attached() {
		return now.Add(idleEvery)
	}
	if next > now {
		return min(next, now.Add(idleEvery))
	}
	var due []*partner
	for _, p := range t.partners {
		if p != nil && p.present && (p.due(now) <= now || now.Sub(p.told) >= idleEvery/2) {
			due = append(due, p)
		}
	}
	h := header{reportKind(t.o.Rules), 0, t.life, len(due)}
	sum := common(h, nil)
	b, to := h.append(nil), group.Set(0)
	for _, p := range due {
		c := p.control(now, draw())
		row := c.append(nil, h.kind)
		b = append(append(b, row...), p.secret.tag(group.ID(t.o.Self), p.id, row, sum)...)
		to = to.With(p.id)
	}
	t.everywhere(transport.Timely, false, to, b)
	return now.Add(busyEvery)
}

// receive takes a packet that a node has brought. It does not keep b.
func (t *Transport) receive(now clock.Instant, from group.ID, b []byte) {
	if int(from) >= len(t.partners) || t.partners[from] == nil {
		return
	}
	p := t.partners[from]
	s, err := find(group.ID(t.o.Self), b)
	t.mu.Lock()
	if err == nil && p.has(s) {
		t.mu.Unlock()
		return // by another node, or another way
	}
	t.mu.Unlock()
	proven := err == nil && s.prove(&p.secret, from, group.ID(t.o.Self))
	if proven && s.kind == packetEncrypted {
		s.frames, err = p.decrypt(group.ID(t.o.Self), s.frames)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case !proven, err != nil, !s.hasFrames() && s.kind != reportKind(t.o.Rules):
		p.refused++
	case !s.hasFrames():
		p.hear(now, &s, t.life)
		t.rouse()
	default:
		p.take(&s, t.life, t.o.MaxFrame(s.class))
		if p.owing >= window/4 || p.due(now) <= now {
			t.rouse()
		}
	}
}
