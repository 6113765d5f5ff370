package mesh

import (
	"net/netip"
	"slices"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/seal"
)

// Sizes of what a pump does at once.
const (
	pumpBatch = 44   // datagrams that are made before they are sent and others get their turn: what fits one call
	pieceSize = 1400 // bytes of a stream on a link with a rate, between which more urgent packets slip in
	udpHeader = 28   // bytes that IP and UDP add to a datagram
	ipv6Extra = 20   // bytes that IPv6 adds to that
	tlsHeader = 78   // bytes that IP, TCP, TLS and the length word add to a piece
)

// piece is a part of a frame on its way into a stream; of the first, of is the length of the frame.
type piece struct {
	bytes []byte
	of    int
	since clock.Instant // when its frame left the scheduler
}

// pump takes what waits for a lane from the scheduler, at the rate of the link, and sends it: in datagrams while these work, else
// by TLS, where large frames always go. It is the only one that seals packets of its lane. A lane has one if there is anything
// to decide; without datagrams, rates and paths the writer takes frames by itself.
type pump struct {
	lane   *lane
	out    [pumpBatch]outgoing
	n      int
	frames []departing // to go by TLS over a path
	body   []byte
	sealed []byte // the datagrams of out, one after the other

	streamed bool // the last turn went to TLS; pieces and datagrams alternate
}

// outgoing is a datagram that is sealed and addressed.
type outgoing struct {
	packet []byte
	to     netip.AddrPort
	yields bool
	from   []byte // see lane.source
	joins  bool   // it may leave in one call with others
}

func (l *lane) pumpLoop() {
	w := &pump{lane: l, body: make([]byte, 0, datagram.BodySize)}
	defer l.timer.Stop()
	l.backpressure.limit = pumpBatch
	for l.peer.mesh.ctx.Err() == nil {
		more := w.fill()
		w.send()
		if !more {
			w.sleep()
		}
	}
}

// fill makes datagrams until there is nothing to send or enough, and reports whether there may be more. If not, the
// lane waits from now on: whoever has something for it wakes the pump.
func (w *pump) fill() (more bool) {
	l, p := w.lane, w.lane.peer
	p.mu.Lock()
	defer p.mu.Unlock()
	l.waiting = false
	now := p.mesh.clock.Now()
	l.tidy(now)
	l.expireBacklog(now)
	p.tellApart()
	for w.n < l.backpressure.limit && len(w.frames) == 0 {
		until := w.step(now)
		if until > now && w.n > 0 && l.news() {
			return true // a link has gone down in this very call
		}
		if until > now {
			l.waiting = true
			l.arm(now, until)
			return false
		}
		now = p.mesh.clock.Now()
	}
	return true
}

// news reports whether there is something for tidy to take note of. The caller holds mu.
func (l *lane) news() bool {
	for s := range l.all {
		if s.link.News() {
			return true
		}
	}
	return false
}

// arm sets when the pump wakes by itself. The caller holds mu.
func (l *lane) arm(now, until clock.Instant) {
	l.armed = until
	if until == clock.Never {
		l.timer.Stop()
		return
	}
	l.timer.Reset(until.Sub(now))
}

// reconsider is for a pump that sleeps, when a datagram has come for one of its sessions. Mostly all that has changed
// is when an acknowledgement or a probe is due: then its timer is moved, and it sleeps on. The caller holds mu.
func (l *lane) reconsider(now clock.Instant, heard *session) {
	until := heard.link.Deadline(now)
	paced := l.peer.queue.Paced() // then it may also wait for its turn, of which sessions know nothing
	switch {
	case heard.link.News(), l.starved && heard.link.Hungry(), paced && until < l.armed:
		until = now
	case paced:
		return
	}
	for s := range l.all {
		if now < s.muted {
			until = min(until, s.muted)
		} else {
			until = min(until, s.link.Deadline(now), s.until)
		}
	}
	switch {
	case until <= now:
		l.waiting = false
		l.rouse()
	case until != l.armed && l.armed > now: // one that is overdue is waking
		l.arm(now, until)
	}
}

// step sends one packet or piece, or says when to look again. The caller holds mu.
func (w *pump) step(now clock.Instant) clock.Instant {
	l, p := w.lane, w.lane.peer
	at := w.load(now)
	if at <= now {
		return now
	}
	if at == clock.Never {
		p.rouseFirst(l, now)
	}
	control := p.queue.PermitControl(now)
	for s := range l.all {
		if now < s.muted {
			at = min(at, s.muted)
			continue
		}
		quiet := s.link.Unloaded(now)
		if max(quiet, control) <= now && w.emit(now, s, false) {
			return now
		}
		if !s.link.Loaded(now) {
			quiet = min(s.link.Unloaded(now), s.link.Deadline(now))
		}
		at = min(at, max(quiet, control, now+1), s.until)
	}
	return at
}

// load sends something that has to wait for its turn, and is when it did or may. The caller holds mu.
func (w *pump) load(now clock.Instant) clock.Instant {
	l, p := w.lane, w.lane.peer
	active := l.active(now)
	takes, yielding := l.takes(now, active)
	l.starved = !takes || !yielding
	takes = takes && p.queue.Waits(l.class, yielding)
	if !takes && !l.canPart() && l.loaded(now) == nil {
		if p.queue.Busy(l.class) {
			p.rouseOthers(l)
		}
		return clock.Never
	}
	if at := p.queue.Permit(now, l.class); at > now {
		return at
	}
	defer p.rouseOthers(l)
	if takes {
		w.feed(now, active)
	}
	loaded := l.loaded(now)
	w.streamed = l.canPart() && (loaded == nil || !w.streamed)
	if w.streamed {
		w.part(now)
		return now
	}
	if loaded == nil || !w.emit(now, loaded, true) {
		p.queue.Spend(now, l.class, 0) // nothing came of it
	}
	return now
}

// takes reports whether frames can be taken from the scheduler now, and whether that is so of those that yield. The caller holds mu.
func (l *lane) takes(now clock.Instant, active *session) (any, yielding bool) {
	switch {
	case active == nil:
		return l.streams(), l.streams()
	case l.congested():
		// TLS is slow. Requests and repairs stay in the fair queue; votes and proposals must not wait for them.
		return l.class != transport.Recon && active.link.Hungry(), false
	case active.tail == nil || !active.tail.works(now):
		return active.link.Hungry(), active.link.Hungry()
	}
	return active.link.Hungry(), active.link.Hungry() && active.tail.link.Hungry()
}

// feed gives the session in use as many frames as fill a packet; without one, or if a frame is too large, the stream gets it.
func (w *pump) feed(now clock.Instant, active *session) {
	l, p := w.lane, w.lane.peer
	for {
		takes, yielding := l.takes(now, active)
		if !takes {
			return
		}
		frame, yields := p.queue.Pop(l.class, yielding)
		switch {
		case frame == nil:
			return
		case active != nil && !datagram.Fits(len(frame)) && l.overflows(len(frame)):
			p.account(transport.Frame{}, schedule.Verdict{Class: l.class, Dropped: 1})
			return
		case active == nil || !datagram.Fits(len(frame)):
			l.backlog.push(departing{frame, yields, now})
			l.reserve()
			return
		case yields && active.tail != nil && active.tail.works(now):
			active.tail.link.Send(now, frame)
		default:
			active.link.Send(now, frame)
		}
		l.sentCount.Add(1)
	}
}

// limitRequests slows a link's requests while the uplink is congested, and tells the operator.
func (p *peer) limitRequests(now clock.Instant, link *datagram.Link) {
	congested := link.Congested(now)
	rate := p.queue.RequestRate(now, congested)
	link.Limit(rate)
	if congested && rate != 0 {
		p.mesh.warn(0, "slowing requests: the paths to most peers are congested; if this persists, reduce other "+
			"traffic on the uplink, or run prime config check --uplink-mbit with the speed that remains")
	}
}

// emit seals the next packet of a session, and reports whether there was one.
func (w *pump) emit(now clock.Instant, s *session, loaded bool) bool {
	l, p := w.lane, w.lane.peer
	if s.yields {
		p.limitRequests(now, s.link)
	}
	if l.class == transport.Timely {
		p.shared.SendOnce(p.mesh.uplink.Scarce(now))
	}
	w.body = s.link.Next(now, w.body[:0], loaded)
	if len(w.body) == 0 {
		return false
	}
	used := len(w.sealed)
	packet := s.sealer.Seal(now, w.room(len(w.body)+seal.Overhead), w.body)
	if len(packet) == 0 {
		// The key is exhausted: probes go unanswered, and frames fall back to TLS. A batch must have no hole.
		w.sealed = w.sealed[:used]
		return false
	}
	size := len(packet) + udpHeader
	if s.to.Addr().Unmap().Is6() {
		size += ipv6Extra
	}
	p.queue.Spend(now, l.class, size)
	l.sentBytes.Add(uint64(len(packet)))
	w.out[w.n] = outgoing{packet, s.to, s.yields, s.from, p.shared.Joins(now)}
	w.n++
	return true
}

// room is memory for the next datagram, just behind the one before. It grows with what the lane sends at once.
func (w *pump) room(size int) []byte {
	if w.lane.peer.mesh.path != nil { // a path keeps packets
		return make([]byte, 0, size)
	}
	used := len(w.sealed)
	if used+size > cap(w.sealed) {
		w.sealed = slices.Grow(w.sealed, max(size, used))
		at := 0
		for i := range w.n {
			o := &w.out[i]
			o.packet = w.sealed[at : at+len(o.packet)]
			at += len(o.packet)
		}
	}
	w.sealed = w.sealed[:used+size]
	return w.sealed[used:used]
}

// send lets what was made leave.
func (w *pump) send() {
	l, m := w.lane, w.lane.peer.mesh
	if m.path == nil {
		w.leave(w.out[:w.n])
		l.adaptToInterface(w.n)
	} else {
		for i := range w.n {
			m.carry(l, w.out[i])
		}
	}
	for _, frame := range w.frames {
		leave := func() {
			l.peer.mu.Lock()
			defer l.peer.mu.Unlock()
			if l.overflows(len(frame.bytes)) { // a path can hold more than the budget
				l.peer.dropped.Add(1)
				return
			}
			l.flow(piece{frame.bytes, len(frame.bytes), m.clock.Now()})
		}
		m.path.Carry(transport.Parcel{To: l.peer.ID, Class: l.class, Yields: frame.yields, Size: len(frame.bytes) + lengthSize,
			Stream: true, Leave: leave})
	}
	clear(w.frames)
	w.n, w.frames, w.sealed = 0, w.frames[:0], w.sealed[:0]
}

// carry puts a datagram on the path to the network.
func (m *Mesh) carry(l *lane, o outgoing) {
	m.path.Carry(transport.Parcel{To: l.peer.ID, Class: l.class, Yields: o.yields, Size: len(o.packet),
		Leave: func() { m.put(l, o) }})
}

// sleep waits until there may be something to send.
func (w *pump) sleep() {
	select {
	case <-w.lane.wake:
	case <-w.lane.timer.C:
	case <-w.lane.peer.mesh.ctx.Done():
	}
}

// loaded is a session that has a segment to send, one for frames that yield only if there is no other; older ones have only repairs
// left. The caller holds mu.
func (l *lane) loaded(now clock.Instant) *session {
	for s := range l.all {
		if now >= s.muted && s.link.Loaded(now) {
			return s
		}
	}
	return nil
}

// flow puts a piece into the stream. The caller holds mu.
func (l *lane) flow(x piece) {
	if l.link == nil {
		if x.of > 0 {
			l.peer.dropped.Add(1)
		}
		return
	}
	l.stream = append(l.stream, x)
	l.setFlowing(l.flowing + len(x.bytes))
	chans.Wake(l.drain)
}

// drainTo appends to dst what the writer should write now; see peer.take. Between two frames it does not wait if the
// link is to be left.
func (l *lane) drainTo(link *link, block, between bool, dst []piece) (_ []piece, alive bool) {
	for {
		l.peer.mu.Lock()
		if l.link != link {
			l.peer.mu.Unlock()
			return dst, false
		}
		n, size := 0, 0 // one write, up to the end of a frame: the budget does not cover what the writer holds
		for ; n < len(l.stream) && (size < writeSize || l.stream[n].of == 0); n++ {
			size += len(l.stream[n].bytes)
		}
		dst = append(dst, l.stream[:n]...)
		l.stream = slices.Delete(l.stream, 0, n)
		l.setFlowing(l.flowing - size)
		if len(dst) > 0 && l.waiting {
			l.waiting = false
			l.rouse()
		}
		l.peer.mu.Unlock()
		if len(dst) > 0 || !block || l.request.Load() || between && link.leaving() {
			return dst, true
		}
		select {
		case <-l.drain:
		case <-link.dead:
			return dst, false
		}
	}
}

// resend queues frames again that a session has not delivered. The caller holds mu.
func (l *lane) resend(now clock.Instant, s *session) {
	p := l.peer
	for _, frame := range s.link.Reclaim(now) {
		v := p.queue.Push(now, transport.Frame{Class: l.class, Yields: s.yields, Bytes: frame})
		p.dropped.Add(uint64(v.Dropped))
		p.lane(v.Class).rouse()
	}
}
