package delivery

import (
	"math"
	"sort"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/wire"
)

// behindFactor times Queues.DeliverBytes is how far the application may be behind before it has to catch up.
const behindFactor = 4

// unlimited is backlog.until while the application keeps up.
const unlimited = math.MaxUint64

// mark is a position in the stream.
type mark struct {
	ordinal uint64
	records uint64 // since ordinal 1
	bytes   int64  // of all entries that this process has appended
}

// backlog is the records that are held for the application: those after taken, up to until.
//
// An application whose backlog exceeds the limit still gets those records. After them, it continues only if the rest is
// held and within the limit. The replica never waits for it.
type backlog struct {
	taken  mark // it has dealt with everything up to here, or is installing the state there
	given  mark // the end of the batch in delivery; otherwise taken
	until  mark
	missed uint64 // records that it was not given before taken
	own    uint64 // last ordinal with an update that this replica introduced
	jumped uint64 // the stream does not continue from an ordinal before this one
	early  bool   // records of earlier epochs come before those that are held
	spare  int    // bytes that are held besides, so that it can continue after a checkpoint
	quiet  *Due   // a checkpoint to be made as soon as it has dealt with everything; nil: none
	sketch *Due   // a state to be written ahead as soon as it has dealt with what it was given; nil: none

	lastGiven boundary // the end of the last batch

	queued   time.Duration // when the oldest record that it was given was appended
	restored time.Duration // when it last installed a checkpoint
	spent    time.Duration // in recent calls of Deliver, with exponential decay
	executed float64       // records of those calls, with the same decay
}

// follows reports whether the application will be given what comes now.
func (b *backlog) follows() bool { return b.until.ordinal == unlimited }

// needs reports whether the application will still be given an ordinal that is held.
func (b *backlog) needs(ordinal uint64) bool {
	return ordinal > b.given.ordinal && ordinal <= b.until.ordinal
}

// open returns the number of records in delivery.
func (b *backlog) open() uint64 { return b.given.records - b.taken.records }

// The following methods of Records need its lock.

func (r *Records) entry(ordinal uint64) *entry { return &r.entries[r.head+int(ordinal-r.oldest())] }

// markAt returns the position after an ordinal, which is the last one or precedes one that is held.
func (r *Records) markAt(ordinal uint64) mark {
	if ordinal == r.last {
		return mark{ordinal, r.count, r.total}
	}
	next := r.entry(ordinal + 1)
	return mark{ordinal, next.before, next.offset}
}

// backlogBytes returns the size of the records that the application has yet to deal with.
func (r *Records) backlogBytes() int {
	if b := &r.backlog; !b.follows() {
		return int(b.until.bytes - b.taken.bytes)
	}
	return int(r.total - r.backlog.taken.bytes)
}

// account charges the last entry to the application.
func (r *Records) account(e *entry) {
	b := &r.backlog
	if e.own {
		b.own = r.last
	}
	switch {
	case b.follows() && r.backlogBytes() > r.limit && b.taken.ordinal < r.last-1:
		b.until, b.spare = r.markAt(r.last-1), r.limit
	case !b.follows() && r.bytes > 2*r.limit+r.keep: // there is no room for what arrives while it executes its backlog
		b.until = b.given
	}
}

// reach returns the positions from which the application can continue.
func (r *Records) reach() recovery.Range {
	b := &r.backlog
	first := max(r.oldest()-1, b.jumped)
	if r.bytes > r.limit && first+1 < r.last {
		first += uint64(sort.Search(int(r.last-1-first), func(i int) bool {
			return r.total-r.markAt(first+uint64(i)).bytes <= int64(r.limit)
		}))
	}
	if b.taken.ordinal < b.until.ordinal {
		first = min(first, b.taken.ordinal)
	}
	return recovery.Range{First: first, Last: r.last}
}

// hold keeps the records that a plan needs.
func (r *Records) hold(p *recovery.Plan, reach recovery.Range) {
	b := &r.backlog
	b.spare = r.limit
	if p.Phase == recovery.Failed || p.Phase == recovery.Following && b.follows() {
		b.spare = 0
	}
	switch at := p.After; {
	case !p.Streams:
		b.given, b.until = b.taken, b.taken
	case !reach.Has(at), at == b.taken.ordinal && at < b.until.ordinal:
	default:
		from := r.markAt(at)
		if !b.follows() && from.records > b.until.records {
			b.missed += from.records - b.until.records
		}
		b.taken, b.given, b.missed = from, from, min(b.missed, from.records) // a condemned state can go back
		// A checkpoint does not excuse the application from the limit. Only a single ordinal may exceed it.
		if r.total-from.bytes <= int64(r.limit) || at+1 == r.last {
			b.until = mark{ordinal: unlimited}
		} else if at > b.until.ordinal {
			b.until = from
		}
	}
}

// turn is the call that the application gets next.
type turn struct {
	call       recovery.Call
	from, to   uint64      // the application's last ordinal before and after it
	checkpoint *Checkpoint // of an Install

	// These belong to an Apply.
	readable, answered bool             // queries may be answered, and some were
	asOf               uint64           // ordinal of their answers
	viewable           bool             // views may be opened
	viewpoint          viewpoint        // their position
	awaited            *awaited         // the batch ends at the first of these boundaries; may be nil
	batch              []app.Record     // whole ordinals of one epoch
	version            int              // of the application in that epoch
	shared             [][]app.Record   // the same ordinals in the stream's own memory, which is immutable
	sums               []*wire.Digest   // of the batch's payloads, where they are known
	dropped            []effect.Refusal // updates that take no effect in the same ordinals
	claims             []reply.Reply    // of the same ordinals
	results            [][]byte
	took               time.Duration
	due                *Due   // a checkpoint of the state after them is to be made
	memory             []byte // of the batch's payloads
}

// reset empties the turn, and keeps its memory.
func (t *turn) reset() {
	clear(t.batch)
	clear(t.shared)
	*t = turn{batch: t.batch[:0], shared: t.shared[:0], sums: t.sums[:0], dropped: t.dropped[:0], claims: t.claims[:0],
		memory: t.memory}
}

// mostKept is how much memory for payloads is kept for the next turn.
const mostKept = 4 * batchBytes

// detach gives the batch payloads of its own: what the application does to them changes neither the stream nor the
// messages of others that the replica may still have to show. The next turn uses the memory again.
func (t *turn) detach() {
	size := 0
	for i := range t.batch {
		size += len(t.batch[i].Payload)
	}
	if cap(t.memory) < size || cap(t.memory) > mostKept {
		t.memory = make([]byte, 0, max(size, min(2*size, batchBytes)))
	}
	b := t.memory[:0]
	for i := range t.batch {
		from := len(b)
		b = append(b, t.batch[i].Payload...)
		t.batch[i].Payload = b[from:len(b):len(b)]
	}
}

// fill gives a turn the next batch or request for a snapshot, and reports whether there is one.
func (r *Records) fill(t *turn, recordLimit func(first *app.Record) int) bool {
	b := &r.backlog
	if b.sketch != nil {
		t.due, b.sketch = b.sketch, nil
		return true
	}
	from, to := b.taken.ordinal+1, min(r.last, b.until.ordinal)
	switch due := b.quiet; {
	case due == nil:
	case due.State.Ordinal >= from:
		to = min(to, due.State.Ordinal) // the snapshot must be taken before any later ordinal
	case due.State.Ordinal == b.taken.ordinal:
		t.due, b.quiet = due, nil
		return true
	default:
		b.quiet = nil
	}
	if from > to {
		return false
	}
	span := r.span(from, to, recordLimit(&r.entry(from).records[0]))
	span = t.awaited.cut(beforeTransferPoint(span))
	b.lastGiven = boundary{b.taken.ordinal + uint64(len(span)), span[len(span)-1].levels}
	b.given, b.queued, t.version = r.markAt(b.taken.ordinal+uint64(len(span))), span[0].queued, span[0].version
	for i := range span {
		if sums := span[i].sums; sums != nil {
			t.sums = append(append(t.sums, make([]*wire.Digest, len(t.batch)-len(t.sums))...), sums...)
		}
		t.batch = append(t.batch, span[i].records...)
		t.shared = append(t.shared, span[i].records)
		if o := span[i].omitted; o != nil {
			t.dropped, t.claims = append(t.dropped, o.dropped...), append(t.claims, o.claims...)
		}
	}
	if t.batch[0].Epoch == r.epoch { // an ended epoch writes no more checkpoints
		t.due = span[len(span)-1].due
	}
	return true
}

// jump continues the stream after a checkpoint. Unless the stream is there already, held replaces the records, because a
// gap follows them. Only the goroutine that appends calls it.
func (r *Records) jump(to *Checkpoint, held []entry, bytes int, before base) {
	d, b := to.Due, &r.backlog
	if r.last == d.State.Ordinal && r.chain.Sum == d.Digest && !to.Refill {
		return
	}
	if !b.follows() {
		b.missed += r.count - b.until.records
	}
	clear(r.entries)
	r.entries, r.head, r.bytes, r.base = append(r.entries[:0], held...), 0, bytes, before
	r.chain.Sum, r.delivered = d.Digest, d.Delivered
	r.time = d.State.Time
	r.last, r.tail, r.count, b.jumped = d.State.Ordinal, d.Records, d.Delivered, d.State.Ordinal
	b.taken = r.markAt(r.last)
	b.given, b.until = b.taken, b.taken
	r.wakeAll()
}

// Sketch has the application's state written ahead. core is what the replica itself knows, about.
func (r *Records) Sketch(core *effect.State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.sketch = &Due{State: core, Sketch: true}
	r.wakeAll()
}

func (r *Records) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeAll()
}
