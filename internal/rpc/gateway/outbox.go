package gateway

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/stall"
)

// keepBytes is how large a buffer is kept for the next who needs one.
const keepBytes = 1 << 20

// outboxes is what all outboxes share: a bound on what gathers in all of them, and their empty buffers.
type outboxes struct {
	limit   int64
	charged atomic.Int64
	writers atomic.Int64 // open connections
	buffers sync.Pool    // of *[]byte
}

func (p *outboxes) take() *[]byte {
	if b, ok := p.buffers.Get().(*[]byte); ok {
		return b
	}
	return new([]byte)
}

func (p *outboxes) give(b *[]byte) {
	if *b = (*b)[:0]; cap(*b) <= keepBytes {
		p.buffers.Put(b)
	}
}

// hasSpace reports whether a connection that holds some bytes of results may take size more. Backlogs share half of the
// buffer, and each leaves as much of that free as it holds. A further quarter is for connections without a backlog, and
// the rest for small frames.
func (p *outboxes) hasSpace(holds, size int) bool {
	after := p.charged.Load() + int64(size)
	if holds == 0 {
		return after <= p.limit/4*3
	}
	return after+int64(holds) <= p.limit/2
}

// mayEncode reports whether a connection may hold size bytes of encoded data. It can always have its equal share.
func (p *outboxes) mayEncode(size int) bool {
	return int64(size)*p.writers.Load() <= p.limit || p.hasSpace(0, size)
}

type outboxState uint8

const (
	outboxOpen    outboxState = iota
	outboxEnding              // nothing is added; the writer sends what is queued, and then the last frame
	outboxStopped             // nothing is sent, and nothing is charged
)

// outbox holds the data that one connection has yet to send. Adding to it never blocks. One writer alternates between
// all encoded frames and a round of the result queue. The connection is closed only if a write stalls, or if it has the
// largest outbox when the shared buffer is full.
type outbox struct {
	s        *session
	limit    int // bytes of encoded frames at which the connection is no longer read
	shared   *outboxes
	wake     chan struct{}  // holds a token when there is something to do
	deadline stall.Deadline // used only by the writer

	mu      sync.Mutex
	changed sync.Cond // frames were written, or the state has changed
	state   outboxState
	buf     *[]byte // encoded frames; nil if there are none
	results resultQueue
	held    heldResults
	last    []byte // the last frame, in the state outboxEnding
	charged int    // bytes that are queued, being written, or reserved

	deferred deferredResults
}

func (o *outbox) init(s *session) {
	o.s, o.limit, o.shared, o.wake = s, s.g.cfg.QueueBytes, &s.g.outboxes, make(chan struct{}, 1)
	o.changed.L = &o.mu
	// A client may read only during its calls. Replies after the first f+1 must then wait as long as it may be idle.
	o.deadline.Timeout = s.g.cfg.IdleTimeout
	set := s.raw.SetWriteDeadline
	o.deadline.Set = func(to time.Time) error { return o.moveDeadline(set, to) }
}

// append adds what fn appends. Refusals and pongs count like replies: a client can ask for them as fast as it likes.
func (o *outbox) append(fn func([]byte) []byte) { o.fulfil(0, fn) }

// fulfil appends a frame for which so many bytes were reserved.
func (o *outbox) fulfil(reserved int, fn func([]byte) []byte) {
	if o.put(reserved, fn) {
		o.s.g.relieve()
	}
}

func (o *outbox) put(reserved int, fn func([]byte) []byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state == outboxStopped {
		return false
	}
	o.charge(-reserved)
	if o.state == outboxEnding {
		return false
	}
	o.queue(fn)
	return true
}

// queue appends a frame and charges for it. The first frame follows the deferred results, and wakes the writer. The
// caller holds o.mu.
func (o *outbox) queue(fn func([]byte) []byte) {
	if o.buf == nil {
		o.buf = o.shared.take()
		*o.buf, o.deferred.frames = append(*o.buf, o.deferred.frames...), o.deferred.frames[:0]
		o.signal()
	}
	before := len(*o.buf)
	*o.buf = fn(*o.buf)
	o.charge(len(*o.buf) - before)
}

// reserve charges the outbox for a frame that is still being signed, and reports whether the frame is wanted.
func (o *outbox) reserve(size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != outboxOpen {
		return false
	}
	o.charge(size)
	return true
}

func (o *outbox) charge(n int) {
	o.charged += n
	o.shared.charged.Add(int64(n))
}

// frameBytes is the charge for everything but the result queue. The caller holds o.mu.
func (o *outbox) frameBytes() int { return o.charged - o.results.bytes }

// awaitSpace holds the reader back while the client leaves too many frames unread.
func (o *outbox) awaitSpace() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.frameBytes() < o.limit {
		return
	}
	o.mu.Unlock()
	o.s.reportBacklog()
	o.mu.Lock()
	for o.state == outboxOpen && o.frameBytes() >= o.limit {
		o.changed.Wait()
	}
}

// takesAnswer reports whether there is space for the result of a query.
func (o *outbox) takesAnswer(size int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	after := o.frameBytes() + size
	return after <= o.limit/2 && o.shared.mayEncode(after)
}

// abort drops what is queued and closes the connection, below TLS, which does not block. The caller holds o.mu.
func (o *outbox) abort() {
	o.drop()
	o.s.raw.Close()
}

// drop stops the outbox, and releases all that it holds. The caller holds o.mu.
func (o *outbox) drop() {
	o.charge(-o.charged)
	o.state, o.buf, o.results, o.held = outboxStopped, nil, resultQueue{}, heldResults{}
	o.deferred = deferredResults{}
	o.changed.Broadcast()
	o.signal()
}

func (o *outbox) signal() {
	chans.Wake(o.wake)
}

// relieve enforces the shared limit. The largest outbox releases its retained results, or is closed if it has none. The
// caller must hold no lock.
func (g *Gateway) relieve() {
	for g.outboxes.charged.Load() > g.outboxes.limit {
		var worst *outbox
		most := 0
		for _, s := range g.clients.all() {
			if n := s.out.size(); n > most {
				worst, most = &s.out, n
			}
		}
		if worst == nil {
			return
		}
		if worst.releaseResults() {
			continue
		}
		g.log.Warn("the buffer for unread replies is full; disconnecting the slowest client",
			slog.Any("client", worst.s.client), slog.Int("bytes", most))
		worst.cut()
	}
}

func (o *outbox) size() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.charged
}

func (o *outbox) cut() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != outboxStopped {
		o.s.g.stats.slow.Add(1)
		o.abort()
	}
}

// finish appends a last frame and has the writer say goodbye after it, by the deadline at the latest.
func (o *outbox) finish(deadline time.Time, last []byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != outboxOpen {
		return
	}
	o.state, o.last = outboxEnding, last
	o.flushDeferred()
	o.sendHeld(time.Now())
	o.changed.Broadcast()
	o.signal()
	_ = o.s.raw.SetDeadline(deadline) // fails if the connection is gone: so be it
}

// moveDeadline sets a deadline unless the session is ending: then its last one stands.
func (o *outbox) moveDeadline(set func(time.Time) error, to time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state == outboxEnding {
		return nil
	}
	return set(to)
}

// drained reports whether the session ended with a goodbye, which the client should have time to read.
func (o *outbox) drained() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.state == outboxEnding
}

// leaving reports whether the last frame is a Leave.
func (o *outbox) leaving() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return bytes.Equal(o.last, leaveFrame)
}

// stop ends the session without a goodbye, unless it is saying one.
func (o *outbox) stop() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state == outboxOpen {
		o.abort()
	}
}

// forgo drops what is queued, and leaves the connection open.
func (o *outbox) forgo() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.drop()
}

// settle gives back what is still charged when the session is over.
func (o *outbox) settle() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != outboxStopped {
		o.abort()
	}
}

// write is the writer. When the session ends with a goodbye it leaves the connection open, so that what the client still
// sends is taken in and does not reset the connection before the client has read everything.
func (o *outbox) write() {
	o.shared.writers.Add(1)
	defer o.shared.writers.Add(-1)
	for {
		o.announce()
		o.mu.Lock()
		frames, state, results, held := o.buf, o.state, len(o.results.entries) > 0, len(o.held.entries) > 0
		o.buf = nil
		o.mu.Unlock()
		if frames != nil {
			o.sendFrames(frames)
		}
		switch {
		case state == outboxStopped:
			return
		case results && o.sendResults():
		case state == outboxEnding:
			o.send(o.last)
			if !o.leaving() {
				_ = o.s.conn.CloseWrite() // best effort: tells the client that this was all
			}
			return
		case results:
			select {
			case <-o.wake:
			case <-time.After(spacePoll):
			}
		case held:
			select {
			case <-o.wake:
			case <-time.After(time.Second):
			}
		default:
			<-o.wake
		}
	}
}

// sendFrames writes encoded frames, and releases their charge and buffer.
func (o *outbox) sendFrames(frames *[]byte) {
	defer o.shared.give(frames)
	o.send(*frames)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state != outboxStopped {
		o.charge(-len(*frames))
		o.changed.Broadcast()
	}
}

// send writes to the connection, and stops the outbox if that fails.
func (o *outbox) send(b []byte) {
	err := o.deadline.Write(o.s.conn, b)
	if err == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.state == outboxOpen && errors.Is(err, os.ErrDeadlineExceeded) {
		o.s.g.stats.slow.Add(1)
	}
	o.abort() // ends the reader
}
