package datagram

import (
	"encoding/binary"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// widths are the payloads that are tried, the largest first: Ethernet with IPv4 and with IPv6, and tunnels through that.
var widths = [...]int{Payload, 1452, 1392}

// Times of trying larger datagrams.
const (
	widthTries = 3           // for each size
	widthPause = time.Second // between two tries; or twice the round trip, if that is longer
	widthAgain = time.Minute // after none of them has got through, or large ones no longer do
)

// Limits after which a link suspects that the path MTU has fallen; see doubt.
const (
	widthDoubt      = time.Second            // or four round trips
	widthDoubtEarly = 250 * time.Millisecond // or two round trips, while smaller packets arrive
	widthDoubtSends = 4                      // unacknowledged transmissions that an early suspicion needs
)

// width is how large datagrams may be. A link begins with the size that passes everywhere, and tries larger ones with probes of their
// own (RFC 8899): that these are lost says nothing about the link. It goes back when it is down, or segments are no longer
// acknowledged: what it sends may take another way now.
type width struct {
	body   int           // bytes of the largest body that is known to get through
	at     clock.Instant // of the next try
	tries  int
	size   int    // of the last try's body
	probed uint64 // its number
	fixed  bool   // no other size is tried

	since   clock.Instant // when the last try left
	watched watchedSize

	blocked   int           // smallest segment that has expired at the least size; 0 once one as large has arrived
	blockedAt clock.Instant // when the first of those expired
}

// watchedSize is a size of segments that awaits an acknowledgement. Any segment at least as large can provide it.
type watchedSize struct {
	size     int // 0: none
	since    clock.Instant
	sends    int  // transmissions of at least this size
	repaired bool // one of them was a retransmission
}

// widthNumbers is where the numbers of tries begin among those of secrets.
const widthNumbers = 1 << 62

// reset begins anew with the least size; the next try is at a time.
func (w *width) reset(at clock.Instant) {
	if w.fixed {
		at = clock.Never
	}
	w.body, w.at, w.tries, w.blocked, w.watched = bodyLeast, at, 0, 0, watchedSize{}
}

// widen appends the next try: a probe, and zeros.
func (l *Link) widen(now clock.Instant, dst []byte) []byte {
	w := &l.width
	w.probed++
	w.since = now
	w.size = widths[w.tries/widthTries] - Overhead
	dst = binary.LittleEndian.AppendUint64(append(dst, recordPing), l.secret(widthNumbers+w.probed))
	dst = append(append(dst, recordPadding), zeros[:w.size-pingSize-1]...)
	if w.tries++; w.tries < len(widths)*widthTries {
		w.at = now.Add(max(widthPause, 2*l.rtt.smooth))
	} else {
		w.tries, w.at = 0, now.Add(widthAgain)
	}
	return dst
}

// widened takes an answer, and reports whether it was to the last try.
func (l *Link) widened(nonce uint64) bool {
	w := &l.width
	if w.probed == 0 || nonce != l.secret(widthNumbers+w.probed) {
		return false
	}
	if l.live.up && w.at != clock.Never {
		w.body, w.at = w.size, clock.Never
	}
	return true
}

// sent watches a segment that needs more than the least size, unless another one is being watched. A larger segment
// that was lost takes precedence over one that was not.
func (w *width) sent(now clock.Instant, g *segment) {
	switch u := &w.watched; {
	case !g.exceeds(bodyLeast) || g.size < u.size:
	case u.size == 0, g.repaired && !u.repaired && g.size > u.size:
		*u = watchedSize{size: g.size, since: now, sends: 1, repaired: g.repaired}
	default:
		u.sends++
		u.repaired = u.repaired || g.repaired
	}
}

// doubt returns to the least size if no segment of the watched size is acknowledged, although the peer has room.
// If smaller packets arrive meanwhile, the cause is no outage, and the peer's other links follow.
func (l *Link) doubt(now clock.Instant) {
	w, u := &l.width, &l.width.watched
	switch waited := now.Sub(max(u.since, l.out.freed)); {
	case w.body == bodyLeast:
	case l.shared.narrowed > w.since:
		l.narrow(now)
	case u.size == 0 || l.out.busy:
	case u.sends >= widthDoubtSends && l.arrived > u.since && waited > max(widthDoubtEarly, 2*l.rtt.smooth):
		l.shared.narrowed = now
		l.narrow(now)
	case waited > max(widthDoubt, 4*l.rtt.smooth):
		l.narrow(now)
	}
}

// narrow returns to the least size, and asks the peer which segments are missing.
func (l *Link) narrow(now clock.Instant) {
	s := &l.out
	l.width.reset(now.Add(widthAgain))
	if s.fragmenting() {
		l.abandon(s.message, s.next)
		s.queue[s.head].next = 0
	}
	if s.flying > 0 {
		s.probeAt = now
	}
	if j := &l.shared.joining; !j.proven { // or the end of the losses would count against joined datagrams
		*j = joining{until: j.until}
	}
}

// exceeds reports whether the segment needs a larger body than the given one.
func (g *segment) exceeds(body int) bool { return segmentHeader+g.size > body }

// fragmenting reports whether only some fragments of the first waiting message have been cut.
func (s *sender) fragmenting() bool { return s.head < len(s.queue) && s.queue[s.head].next > 0 }

// requeue empties a lost segment that has become too large, and queues its messages to be cut again.
func (l *Link) requeue(now clock.Instant, g *segment) {
	s := &l.out
	switch c := g.chunks[0]; {
	case c.kind == chunkWhole:
		for _, whole := range g.chunks {
			s.push(now, whole.bytes)
		}
		l.empty(g)
	case c.id == s.message && s.fragmenting():
		l.abandon(c.id, s.next)
		s.queue[s.head].next = 0
	default:
		l.abandon(c.id, min(s.next, c.id+uint64(c.count)))
		s.push(now, c.message)
	}
}

// abandon empties the segments from first up to, but excluding, end.
func (l *Link) abandon(first, end uint64) {
	for n := max(first, l.out.base); n < end; n++ {
		g := l.out.at(n)
		l.empty(g)
		g.recut = true
	}
}

// expired handles a segment that was not acknowledged within its life, which can be shorter than the wait in doubt.
// At the least size, the link goes down after two successive lives in which only smaller segments arrived.
func (l *Link) expired(now clock.Instant, g *segment) {
	switch w := &l.width; {
	case w.body > bodyLeast:
		l.narrow(now)
	case !l.live.up || g.exceeds(bodyLeast): // its loss says nothing new
	case l.arrived <= g.first: // no later packet has arrived either: the cause is a long queue or an outage
	case w.blocked == 0 || now.Sub(w.blockedAt) > widthAgain:
		w.blocked, w.blockedAt = g.size, now
	case g.first < w.blockedAt:
		w.blocked = min(w.blocked, g.size)
	default:
		l.down()
	}
}

// passed records that a segment has been acknowledged.
func (w *width) passed(g *segment) {
	if g.size >= w.blocked {
		w.blocked = 0
	}
	if g.size >= w.watched.size {
		w.watched = watchedSize{}
	}
}

// down makes the link one that is not used.
func (l *Link) down() {
	l.live.fail()
	l.width.reset(clock.Never)
}
