package mesh

import (
	"cmp"
	"slices"

	"github.com/primebft/prime/internal/proto/clock"
)

// A frame that goes by TLS waits in three places, which share the budget of its class:
//
//  1. in the scheduler or the supply, which are fair between sources;
//  2. in the lane's backlog, for a connection and for the rate;
//  3. in the lane's stream, as pieces that have been charged to the rate, for the writer.
//
// All functions in this file require peer.mu.

// sharedBacklog limits the bytes that wait for TLS outside the fair queue on paced links and those with a supply. It
// holds a few large frames, so that one of them on a slow connection does not stop the datagrams.
const sharedBacklog = 512 << 10

// piecesPerBurst lets pieces grow beyond a packet on fast links, which saves CPU time.
const piecesPerBurst = 16

// departing is a frame that goes by TLS.
type departing struct {
	bytes  []byte
	yields bool
	since  clock.Instant // when it left the scheduler
}

// backlog is a queue of frames that leave in pieces.
type backlog struct {
	frames []departing
	bytes  int // of all frames
	sent   int // bytes of the first frame that have left
}

func (b *backlog) push(f departing) {
	b.frames = append(b.frames, f)
	b.bytes += len(f.bytes)
}

func (b *backlog) removeFirst() {
	b.bytes, b.sent = b.bytes-len(b.frames[0].bytes), 0
	b.frames = slices.Delete(b.frames, 0, 1)
}

// rewind restarts the first frame, for a new connection.
func (b *backlog) rewind() { b.sent = 0 }

// expireBacklog drops the frames that have waited too long for a connection.
func (l *lane) expireBacklog(now clock.Instant) {
	o, b := &l.peer.mesh.o, &l.backlog
	for l.link == nil && len(b.frames) > 0 && now.Sub(b.frames[0].since) > cmp.Or(o.Stale, o.WriteTimeout) {
		b.removeFirst()
		l.peer.dropped.Add(1)
		l.reserve()
	}
}

// streamBytes returns the size at which a stream is full. It is small on a paced link, because the stream leaves as
// one burst when a stalled connection resumes. It is constant, and needs no lock.
func (p *peer) streamBytes() int {
	if p.queue.Paced() {
		return min(writeSize, p.queue.Burst())
	}
	return writeSize
}

// canPart reports whether a piece can move from the backlog to the stream.
func (l *lane) canPart() bool {
	return len(l.backlog.frames) > 0 && l.link != nil && (!l.peer.queue.Paced() || l.flowing < l.peer.streamBytes())
}

// part moves a piece from the backlog to the stream. On a link that is not paced, the piece is a whole frame.
func (w *pump) part(now clock.Instant) {
	l, p := w.lane, w.lane.peer
	frame, from := l.backlog.frames[0], l.backlog.sent
	x := piece{bytes: frame.bytes[from:], since: frame.since}
	if from == 0 {
		x.of = len(frame.bytes)
	}
	if p.queue.Paced() {
		size := min(max(pieceSize, p.queue.Burst()/piecesPerBurst), writeSize)
		x.bytes = x.bytes[:min(len(x.bytes), size)]
	}
	header := lengthSize + (tlsHeader-lengthSize)*len(x.bytes)/pieceSize
	if len(l.stream) == 0 { // the piece shares no packet with an earlier one
		header = max(header, tlsHeader)
	}
	p.queue.Spend(now, l.class, len(x.bytes)+header)
	l.backlog.sent += len(x.bytes)
	last := l.backlog.sent == len(frame.bytes)
	if last {
		l.backlog.removeFirst()
	}
	if p.mesh.path == nil {
		l.flow(x)
	} else if last {
		w.frames = append(w.frames, frame)
		l.reserve()
	}
}

// streams reports whether a lane without datagrams takes another frame from the scheduler.
func (l *lane) streams() bool {
	return l.link != nil && len(l.backlog.frames) == 0 && l.flowing < l.peer.streamBytes()
}

// congested reports whether a lane with datagrams leaves all but urgent frames in their fair queue until TLS has
// caught up. Without a connection it does not, because small frames would wait for ever.
func (l *lane) congested() bool {
	limit := l.peer.mesh.o.Network.BudgetBytes / 2
	if l.peer.mesh.o.Supply != nil || l.peer.queue.Paced() {
		limit = min(limit, sharedBacklog)
	}
	return l.link != nil && l.unwritten() >= limit
}

// unwritten returns the bytes in the backlog and the stream.
func (l *lane) unwritten() int { return l.backlog.bytes - l.backlog.sent + l.flowing }

// overflows reports whether another frame would take the unwritten bytes beyond the budget. Requests can fill half of
// it plus one frame, and even a small budget must admit another frame then.
func (l *lane) overflows(size int) bool {
	budget := l.peer.mesh.o.Network.BudgetBytes
	return l.unwritten()+size > max(budget, budget/2+2*l.peer.limits[l.class-1])
}

// setFlowing records the size of the stream.
func (l *lane) setFlowing(bytes int) {
	l.flowing = bytes
	l.reserve()
}

// reserve charges the unwritten bytes to the budget of the class.
func (l *lane) reserve() {
	l.peer.queue.Reserve(l.class, l.unwritten())
}
