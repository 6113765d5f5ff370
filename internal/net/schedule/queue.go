package schedule

import (
	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/proto/clock"
)

// FrameCost is how many bytes a frame is charged beside its own bytes.
const FrameCost = fairqueue.Cost

// none ends a chain of indexes.
const none = -1

// slot is a place in the memory that the sources of a queue share: a waiting frame, or a link of the chain of free slots.
type slot struct {
	bytes []byte
	since clock.Instant // when it was queued
	next  int32
}

// source is what waits for one replica's account.
type source struct {
	chains [2]chain // of frames; those that yield are in the second
	bytes  int      // charged for all of them
}

// chain is frames in the order in which they came.
type chain struct{ head, tail int32 }

// empty reports whether nothing waits.
func (s *source) empty() bool { return s.chains[0].head == none && s.chains[1].head == none }

// queue is the frames of one class that wait for one peer. Sources take turns.
type queue struct {
	budget   int // most bytes charged
	bytes    int // charged now
	reserved int // of the budget, for frames that wait elsewhere
	frames   int
	urgent   int // of those, how many do not yield
	last     int // the source of the frame that popUrgent took last
	slots    []slot
	free     int32
	sources  []source
	turns    fairqueue.Turns
}

func newQueue(sources, budget int) queue {
	q := queue{budget: budget, free: none, sources: make([]source, sources), turns: fairqueue.NewTurns(sources)}
	for i := range q.sources {
		q.sources[i].chains = [2]chain{{none, none}, {none, none}}
	}
	return q
}

// push queues a frame and returns how many frames were dropped for it, and whether it was queued. When the budget is full,
// the source that uses most of it loses its oldest frame, of those that yield if it has any.
func (q *queue) push(now clock.Instant, src int, yields bool, bytes []byte) (dropped int, queued bool) {
	cost := len(bytes) + FrameCost
	if cost > q.budget {
		return 1, false
	}
	for q.frames > 0 && q.bytes+cost > q.budget-q.reserved {
		q.drop(q.largest(src))
		dropped++
	}
	i := q.take(slot{bytes, now, none})
	s := &q.sources[src]
	c := &s.chains[0]
	if yields {
		c = &s.chains[1]
	}
	if c.head == none {
		c.head = i
	} else {
		q.slots[c.tail].next = i
	}
	c.tail = i
	s.bytes += cost
	q.bytes += cost
	q.frames++
	if !yields {
		q.urgent++
	}
	q.turns.Join(src)
	return dropped, true
}

// pop removes the frame whose turn it is. The queue must not be empty.
func (q *queue) pop() []byte {
	i := q.turns.Next()
	return q.charge(i, q.popFrom(i))
}

// charge makes a source pay for a frame of its.
func (q *queue) charge(src int, bytes []byte) []byte {
	q.turns.Charge(src, len(bytes)+FrameCost)
	if q.frames == 0 {
		q.turns.Forgive()
	}
	return bytes
}

// popFrom removes the frame that a source sends next; it must have one.
func (q *queue) popFrom(src int) []byte {
	s := &q.sources[src]
	if s.chains[0].head != none {
		return q.unchain(src, 0)
	}
	return q.unchain(src, 1)
}

// popUrgent removes a frame that does not yield, the oldest of a source, sources in turn; there must be one.
func (q *queue) popUrgent() []byte {
	for {
		q.last = (q.last + 1) % len(q.sources)
		if q.sources[q.last].chains[0].head != none {
			return q.charge(q.last, q.unchain(q.last, 0)) // it has had its turn
		}
	}
}

// drop removes the frame that a source loses; it must have one.
func (q *queue) drop(src int) {
	if q.sources[src].chains[1].head != none {
		q.unchain(src, 1)
		return
	}
	q.unchain(src, 0)
}

// unchain removes the oldest frame of a chain of a source.
func (q *queue) unchain(src, chain int) []byte {
	s := &q.sources[src]
	c := &s.chains[chain]
	i := c.head
	bytes := q.slots[i].bytes
	if c.head = q.slots[i].next; c.head == none {
		c.tail = none
	}
	q.slots[i] = slot{next: q.free}
	q.free = i
	s.bytes -= len(bytes) + FrameCost
	q.bytes -= len(bytes) + FrameCost
	q.frames--
	if chain == 0 {
		q.urgent--
	}
	if s.empty() {
		q.turns.Leave(src)
	}
	return bytes
}

// largest is the source that uses most of the budget; of equals the given one.
func (q *queue) largest(src int) int {
	for i := range q.sources {
		if q.sources[i].bytes > q.sources[src].bytes {
			src = i
		}
	}
	return src
}

// take puts a frame into a free slot. Slots are never given back: their number is bounded by the budget.
func (q *queue) take(frame slot) int32 {
	i := q.free
	if i == none {
		q.slots = append(q.slots, frame)
		return int32(len(q.slots) - 1)
	}
	q.free = q.slots[i].next
	q.slots[i] = frame
	return i
}

// expire removes the frames that were queued before a time, and returns how many.
func (q *queue) expire(before clock.Instant) (dropped int) {
	for i := range q.sources {
		s := &q.sources[i]
		for j := range s.chains {
			c := &s.chains[j]
			for c.head != none && q.slots[c.head].since < before {
				q.unchain(i, j)
				dropped++
			}
		}
	}
	return dropped
}
