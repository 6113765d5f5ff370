package delivery

import (
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
)

// State is how an application stands to the stream.
type State int

// The states say which records are kept for the application. An application that was too slow continues with the
// records that it has not been given, if they are still held. Otherwise it needs a checkpoint (see recovery.go) or its
// own state transfer. The replica continues to order meanwhile.
//
//	Following → Behind: it is too slow, or has lost its state    Behind → Following: resume, rejoin
//	Behind → Waiting → Following: expect, follow                 Waiting → Behind: the checkpoint takes too long
//	any → Failed: giveUp                                         any but Failed → Following: the stream itself jumps
const (
	Following State = iota // it is given records as they come
	Behind                 // it is given those up to backlog.until, and then none
	Waiting                // for a state: what comes after that is kept for it
	Failed                 // it is never called again
)

// behindFactor times Queues.DeliverBytes is how far the application may be behind before it is given up.
const behindFactor = 4

// backlog is how far the application is.
type backlog struct {
	state   State
	taken   uint64 // last ordinal that it has dealt with, or whose effect the state has that it waits for
	given   uint64 // last ordinal that it was given
	out     int    // bytes of what it was given and has not dealt with
	open    uint64 // records of that
	own     uint64 // last ordinal with an update that this replica introduced
	bytes   int    // entries after taken that it will be given
	until   uint64 // last ordinal that it is given, or was, before those that it misses; 0 while it follows
	missed  uint64 // records that it was not given
	again   bool   // it has started again without a state, which next gives it, or that of a checkpoint
	jumping bool   // it has been given a jump, and has not followed it yet
	early   bool   // records of earlier epochs come before those that are held
	next    *jump  // it has to follow this before it is given anything; nil: nothing
	quiet   *Due   // a checkpoint to be made as soon as it has dealt with everything; nil: none
	sketch  *Due   // a state to be written ahead as soon as it has dealt with what it was given; nil: none

	arrived *Checkpoint // fetched for it; nil: none

	queued   time.Duration // when the oldest record that it was given was appended
	restored time.Duration // when it last finished a jump
	spent    time.Duration // in recent calls of Deliver, with exponential decay
	executed float64       // records of those calls, with the same decay
}

// follows reports whether it will be given what comes now.
func (b *backlog) follows() bool { return b.state == Following || b.state == Waiting }

// needs reports whether the application will still be given an ordinal that is held.
func (b *backlog) needs(ordinal uint64) bool {
	return ordinal > max(b.taken, b.given) && (b.follows() || b.state == Behind && ordinal <= b.until)
}

// account charges a new entry to the application, and leaves it behind when its backlog has become too large.
func (r *Records) account(e *entry) {
	b := &r.backlog
	if e.own {
		b.own = r.last
	}
	if !b.follows() {
		b.missed += uint64(len(e.records))
		if r.bytes > 2*r.limit+r.keep {
			r.cut()
		}
		return
	}
	if b.bytes+e.bytes <= r.limit || b.bytes == 0 {
		b.bytes += e.bytes
		return
	}
	if b.state == Waiting {
		// The awaited state may be older than the lost one. The records between them must not be delivered without it.
		b.taken = max(b.taken, b.until)
		b.missed, b.given, b.bytes = b.missed+r.between(b.taken, r.last), b.taken, 0
	} else {
		b.missed, b.until = b.missed+uint64(len(e.records)), r.last-1
	}
	b.state = Behind
}

// cut takes from an application that is behind what it was still to be given, since it needs longer for that than there
// is room for what others do meanwhile. The caller holds the lock.
func (r *Records) cut() {
	b := &r.backlog
	if from := max(b.taken, b.given); from < b.until {
		b.missed += r.between(from, b.until)
		b.until, b.bytes = from, b.out
	}
}

// between is how many records the ordinals after one and up to another have, all of which are held. The caller holds
// the lock.
func (r *Records) between(after, to uint64) (count uint64) {
	for o := after + 1; o <= to; o++ {
		count += uint64(len(r.entries[r.head+int(o-r.oldest())].records))
	}
	return count
}

// turn is what the application gets next. Without a jump and a batch only a checkpoint is to be made.
type turn struct {
	jump    *jump            // it has to follow this first; then there is nothing else
	batch   []app.Record     // whole ordinals
	shared  [][]app.Record   // the same ordinals in the stream's own memory, which is immutable
	dropped []effect.Refusal // updates that take no effect in the same ordinals
	claims  []reply.Reply    // of the same ordinals
	due     *Due             // a checkpoint of the state after them is to be made
	memory  []byte           // of the batch's payloads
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

// poll fills t, whose memory it reuses, with the application's next turn. Idle: there is none yet, and change is closed
// when there may be one. Finished: the application does not follow the stream, or the stream is closed.
func (r *Records) poll(t *turn, recordLimit func(first *app.Record) int) (_ Step, change <-chan struct{}) {
	clear(t.batch)
	clear(t.shared)
	*t = turn{batch: t.batch[:0], shared: t.shared[:0], dropped: t.dropped[:0], claims: t.claims[:0], memory: t.memory}
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	if b.jumping {
		b.jumping = false
		r.wakeAll()
	}
	if b.next != nil {
		t.jump, b.next, b.again, b.jumping = b.next, nil, false, true
		return Advanced, nil
	}
	if b.again {
		b.again = false
		r.lose()
	}
	if b.sketch != nil && b.state == Following {
		t.due, b.sketch = b.sketch, nil
		return Advanced, nil
	}
	to := b.until
	if b.follows() {
		to = r.last
	}
	if due := b.quiet; due != nil && b.state == Following && due.State.Ordinal >= b.taken {
		to = min(to, due.State.Ordinal) // the snapshot must be taken before any later ordinal
	}
	if from := b.taken + 1; from <= to && (b.state == Following || b.state == Behind) {
		r.give(t, from, to, recordLimit)
		return Advanced, nil
	}
	if due := b.quiet; due != nil && b.state == Following {
		if b.quiet = nil; due.State.Ordinal == b.taken {
			t.due = due
			return Advanced, nil
		}
	}
	if !b.follows() || r.closed {
		return Finished, nil
	}
	return Idle, r.change()
}

// Sketch has the application's state written ahead. core is what the replica itself knows, about.
func (r *Records) Sketch(core *effect.State) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.sketch = &Due{State: core, Sketch: true}
	r.wakeAll()
}

// restart says that the application has started again without a state. Any goroutine may call it.
func (r *Records) restart() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.again = true
	r.wakeAll()
}

// give fills t with as many ordinals as go into one batch. The caller holds the lock.
func (r *Records) give(t *turn, from, to uint64, recordLimit func(first *app.Record) int) {
	b := &r.backlog
	first := &r.entries[r.head+int(from-r.oldest())].records[0]
	span := r.span(from, to, recordLimit(first))
	b.given, b.out, b.open, b.queued = from+uint64(len(span))-1, 0, 0, span[0].queued
	for i := range span {
		b.out, b.open = b.out+span[i].bytes, b.open+uint64(len(span[i].records))
		t.batch = append(t.batch, span[i].records...)
		t.shared = append(t.shared, span[i].records)
		if o := span[i].omitted; o != nil {
			t.dropped, t.claims = append(t.dropped, o.dropped...), append(t.claims, o.claims...)
		}
		t.due = span[i].due
	}
}

// ack says that the application has dealt with everything up to the last ordinal that it was given, so that nothing of
// it needs to be kept.
func (r *Records) ack(ordinal uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	if ordinal <= b.taken {
		return // the stream has jumped over it meanwhile
	}
	b.bytes -= b.out
	b.taken, b.out, b.open = ordinal, 0, 0
	r.evict()
	r.wakeAll()
}

// giveUp says that the application gets nothing more, because it has failed with what it was given last.
func (r *Records) giveUp() {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	given := max(b.taken, b.given)
	switch {
	case b.follows():
		b.missed += b.open + r.between(given, r.last)
		b.until = b.taken
	case given <= b.until:
		b.missed += b.open + r.between(given, b.until)
		b.until = b.taken
	}
	b.state = Failed
	b.taken, b.given, b.bytes, b.out, b.open = max(b.taken, r.last), r.last, 0, 0, 0
	r.evict()
	r.wakeAll()
}

// jump continues the stream and the application after a checkpoint. Unless the stream is there already, it drops the
// records that are held, because a gap follows them. Only the goroutine that appends calls it.
func (r *Records) jump(to *Checkpoint) {
	d := to.Due
	held, bytes, before := r.readBack(to)
	continues := r.chain.Sum == d.Digest
	r.chain.Sum, r.delivered = d.Digest, d.Delivered
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.last != d.State.Ordinal || !continues || to.Refill {
		clear(r.entries)
		r.entries, r.head, r.bytes, r.base = append(r.entries[:0], held...), 0, bytes, before
	}
	r.last, r.tail, r.count = d.State.Ordinal, d.Records, d.Delivered
	b := &r.backlog
	b.taken, b.given, b.bytes, b.out, b.open = r.last, r.last, 0, 0, 0
	switch {
	case b.state == Failed:
	case to.Open != nil && !to.Fetched && r.recovery.Wrong(r.last):
		b.state, b.next = Following, nil
		r.lose()
	default:
		r.install(to)
	}
	r.wakeAll()
}
