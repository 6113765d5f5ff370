// Package egress signs the messages of a replica in batches, and passes them to the transport.
package egress

import (
	"sync/atomic"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/mailbox"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/transport"
)

// batchBytes is the content size at which a batch is complete, so that large requests delay votes only briefly.
const batchBytes = 64 << 10

// Signer signs for one replica. Only the goroutine of Run calls it.
type Signer interface {
	// Complete adds the parts of a message that need the replica's keys.
	Complete(wire.Message) wire.Message
	// Sign signs a batch.
	Sign([]*wire.Envelope)
}

// Network is the sending side of a transport.
type Network interface {
	// Send must not block.
	Send(to int, f transport.Frame)
}

// Copy is a signed message that the replica has addressed to itself.
type Copy struct {
	Envelope *wire.Envelope
	Original wire.Message // as the core emitted it; nil if the message was already signed
}

// Egress signs and sends messages. The next batch accumulates while one is signed, so batches grow with the load and no
// timer is needed (group commit).
type Egress struct {
	header   wire.Header
	signer   Signer
	net      Network
	progress func()
	queues   [3]queue // by falling priority: TIMELY; BOUNDED; RECON and BULK
	ready    chan struct{}
	copies   *mailbox.Mailbox[Copy]

	// queued counts a message from before it enters a queue until after its copy is in copies. A caller that reads Load
	// and then Copies therefore misses no message.
	queued          atomic.Int64
	batches, signed atomic.Uint64

	// The current batch, owned by Run.
	sends []effect.Send
	envs  []*wire.Envelope
	own   []Copy
	bytes int
}

// queue holds the messages of one priority, in order.
type queue struct {
	staged []effect.Send // owned by Send
	box    *mailbox.Mailbox[effect.Send]
	taken  []effect.Send // owned by Run
	next   int           // index of the first message of taken that is in no batch
}

// New returns the egress of the replica that header names. It calls progress after each batch.
func New(header wire.Header, signer Signer, net Network, progress func()) *Egress {
	e := &Egress{header: header, signer: signer, net: net, progress: progress, ready: make(chan struct{}, 1),
		copies: mailbox.New[Copy]()}
	for i := range e.queues {
		e.queues[i].box = mailbox.New[effect.Send]()
	}
	return e
}

// Copies receives the messages that the replica addresses to itself.
func (e *Egress) Copies() *mailbox.Mailbox[Copy] { return e.copies }

// Load returns the number of messages that wait to be signed and sent.
func (e *Egress) Load() int { return int(e.queued.Load()) }

// Signed returns the numbers of batches and messages signed so far.
func (e *Egress) Signed() (batches, messages uint64) { return e.batches.Load(), e.signed.Load() }

// Send queues messages. Those that are already signed leave at once, limited by the transport's budgets. Send never
// blocks, and only one goroutine may call it.
func (e *Egress) Send(sends []effect.Send) {
	unsigned := 0
	for i := range sends {
		s, q := &sends[i], &e.queues[1]
		switch {
		case s.Signed != nil:
			e.transmit(s.To, s.Class, s.Signed)
			if s.To.Has(e.header.Sender) { // only a wrapped core forwards a message to itself
				e.copies.Put(1, Copy{Envelope: s.Signed})
			}
			continue
		case s.Class == wire.Timely:
			q = &e.queues[0]
		case s.Class >= wire.Recon:
			q = &e.queues[2]
		}
		q.staged = append(q.staged, *s)
		unsigned++
	}
	if unsigned == 0 {
		return
	}
	e.queued.Add(int64(unsigned))
	for i := range e.queues {
		if q := &e.queues[i]; len(q.staged) > 0 {
			q.box.Put(len(q.staged), q.staged...)
			clear(q.staged)
			q.staged = q.staged[:0]
		}
	}
	chans.Wake(e.ready)
}

// Run signs and sends until stop is closed.
func (e *Egress) Run(stop <-chan struct{}) {
	for {
		for i := range e.queues {
			e.fillBatch(&e.queues[i])
		}
		if len(e.envs) > 0 {
			e.sendBatch()
			select {
			case <-stop:
				return
			default:
				continue
			}
		}
		select {
		case <-e.ready:
		case <-stop:
			return
		}
	}
}

// fillBatch moves messages from q into the current batch until that is complete.
func (e *Egress) fillBatch(q *queue) {
	if q.next == len(q.taken) {
		q.taken, _ = q.box.Take(q.taken)
		q.next = 0
	}
	for ; q.next < len(q.taken) && len(e.envs) < wire.MaxBatch && e.bytes < batchBytes; q.next++ {
		s := &q.taken[q.next]
		var env *wire.Envelope
		if s.Draft != nil && s.Draft.Envelope != nil {
			env = s.Draft.Envelope // it was encoded for the write-ahead log
		} else {
			env = wire.NewEnvelope(e.header, e.signer.Complete(s.Msg))
		}
		e.bytes += len(env.Content)
		e.sends, e.envs = append(e.sends, *s), append(e.envs, env)
	}
}

// sendBatch signs and sends the current batch, and empties it.
func (e *Egress) sendBatch() {
	e.signer.Sign(e.envs)
	e.batches.Add(1)
	e.signed.Add(uint64(len(e.envs)))
	for i, s := range e.sends {
		e.transmit(s.To, s.Class, e.envs[i])
		if s.To.Has(e.header.Sender) {
			e.own = append(e.own, Copy{e.envs[i], s.Msg})
		}
	}
	if len(e.own) > 0 {
		e.copies.Put(len(e.own), e.own...)
	}
	e.queued.Add(-int64(len(e.envs)))
	e.progress()
	clear(e.sends)
	clear(e.envs)
	clear(e.own)
	e.sends, e.envs, e.own, e.bytes = e.sends[:0], e.envs[:0], e.own[:0], 0
}

// transmit sends a signed message to peers. The transport charges it to its signer.
func (e *Egress) transmit(to group.Set, class wire.Class, env *wire.Envelope) {
	f := transport.Frame{Class: class, Source: int(env.Sender), Yields: env.Kind.Yields(), Bytes: env.Raw}
	for id := range to.Without(e.header.Sender).All() {
		e.net.Send(int(id), f)
	}
}
