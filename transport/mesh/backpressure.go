package mesh

import (
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/transport"
)

// A datagram that has been sealed cannot be overtaken. At a slow interface, a full batch and a full send buffer delay
// votes and proposals by hundreds of milliseconds, and correct leaders are replaced. So a lane whose writes block keeps
// both small, like the byte queue limits of Linux, and the rest waits in the scheduler. Loss and delay in the network
// block no write, and have no effect.
const (
	// longBlock is the most that the writes of one batch should wait for the interface.
	longBlock = 8 * time.Millisecond
	// leastBatch, in datagrams, keeps the interface busy while the pump is woken.
	leastBatch = 2
	// An interface is slow if two consecutive samples allow at most slowBatch datagrams. A blocked write also waits
	// for a CPU, which a smaller batch would not shorten.
	slowBatch = 12
	// mostUnblocked is how many datagrams may leave without a wait between the blocked writes of those samples.
	mostUnblocked = 16 * pumpBatch
	// forgetAfter is the time without a blocked write after which the limit ends.
	forgetAfter = 5 * time.Second
)

// backpressure limits the datagrams of a lane between its scheduler and the interface.
type backpressure struct {
	blocked atomic.Int64 // nanoseconds that writes have waited since the last batch

	// Only the pump uses these.
	limit       int   // datagrams
	unblocked   int64 // datagrams since the last blocked write, while there is no limit
	lastBlock   clock.Instant
	slowSamples int           // consecutive ones
	sent        int           // datagrams in the current sample
	waited      time.Duration // for their writes
}

// observe records a batch, and reports whether the limit has changed.
func (b *backpressure) observe(now clock.Instant, datagrams int) bool {
	before, blocked := b.limit, time.Duration(b.blocked.Swap(0))
	if now.Sub(b.lastBlock)-blocked >= forgetAfter || b.unblocked > mostUnblocked {
		b.limit, b.sent, b.waited, b.slowSamples = pumpBatch, 0, 0, 0
	}
	if b.unblocked = 0; blocked > 0 {
		b.sent, b.waited, b.lastBlock = b.sent+datagrams, b.waited+blocked, now
	}
	if b.sent >= pumpBatch {
		fits := int(min(time.Duration(b.sent)*longBlock/b.waited, pumpBatch))
		if b.slowSamples++; fits > slowBatch {
			b.limit, b.slowSamples = pumpBatch, 0
		} else if b.slowSamples > 1 {
			b.limit = max(fits, leastBatch)
		}
		b.sent, b.waited = 0, 0
	}
	return b.limit != before
}

// timeWrite records the duration of a write that may block. Use it as `defer l.timeWrite(time.Now())`.
func (l *lane) timeWrite(began time.Time) {
	if l.sendBuffer > 0 && l.class != transport.Timely {
		l.backpressure.blocked.Add(int64(time.Since(began)))
	}
}

// adaptToInterface is called by the pump after each batch.
func (l *lane) adaptToInterface(datagrams int) {
	b := &l.backpressure
	if b.limit == pumpBatch && b.blocked.Load() == 0 {
		b.unblocked += int64(datagrams)
		return
	}
	if !b.observe(l.peer.mesh.clock.Now(), datagrams) {
		return
	}
	if b.limit == pumpBatch {
		l.setSendBuffer(l.sendBuffer)
	} else {
		l.setSendBuffer(min(l.sendBuffer, b.limit*datagram.Payload))
	}
}

func (l *lane) setSendBuffer(bytes int) {
	for _, s := range [...]*socket{l.socket, l.otherSocket} {
		if conn, ok := s.conn.(interface{ SetWriteBuffer(int) error }); ok {
			_ = conn.SetWriteBuffer(bytes) // the previous size still works
		}
	}
}
