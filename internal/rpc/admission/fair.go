package admission

import (
	"container/heap"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// UpdateCost is what an update is charged besides its payload, in bytes.
const UpdateCost = 256

// prepaid is the most that an entry waits for of its own cost. The next entry of its lane waits for the rest.
// Otherwise a large update could be refused again and again before its turn.
const prepaid = 2 * UpdateCost

// fairQueue gives each lane the same number of bytes, by self-clocked fair queueing (Golestani 1994). The first entry
// of an idle lane waits for at most two entries of every other lane.
type fairQueue struct {
	lanes   map[laneKey]*lane
	turns   turns // the lanes that have entries
	virtual int64 // the tag of the last entry that left
}

type laneKey struct {
	client wire.ClientID
	source any
}

// lane is the entries of one caller, the oldest first.
type lane struct {
	entries    []*Entry
	tag        int64     // virtual time at which the first entry leaves, or until which the last one has paid
	owed       bool      // it has waited for that turn, and keeps it if its entries are refused
	inFlight   load      // of its admitted entries
	used       time.Time // of its last entry
	heavyUntil time.Time // it has had one of several entries refused, and may not use the reserve
}

// turns is a heap, with the lowest tag first.
type turns []*lane

func (t turns) Len() int           { return len(t) }
func (t turns) Less(i, j int) bool { return t[i].tag < t[j].tag }
func (t turns) Swap(i, j int)      { t[i], t[j] = t[j], t[i] }
func (t *turns) Push(l any)        { *t = append(*t, l.(*lane)) }

func (t *turns) Pop() any {
	*t = slices.Delete(*t, len(*t)-1, len(*t))
	return nil
}

func (e *Entry) cost() int64 { return int64(e.load.bytes + e.load.updates*UpdateCost) }

// join sets the lane of an entry.
func (f *fairQueue) join(e *Entry) {
	key := laneKey{e.Batch[0].Client, e.Source}
	if e.lane = f.lanes[key]; e.lane == nil {
		e.lane = new(lane)
		f.lanes[key] = e.lane
	}
	e.lane.used = e.since
}

func (f *fairQueue) push(e *Entry) {
	l := e.lane
	if l.entries = append(l.entries, e); len(l.entries) == 1 {
		if !l.owed {
			l.tag, l.owed = max(l.tag, f.virtual+min(e.cost(), prepaid)), true
		}
		heap.Push(&f.turns, l)
	}
}

// pop removes the entry whose turn it is. There must be one.
func (f *fairQueue) pop() *Entry {
	l := f.turns[0]
	e := l.entries[0]
	f.virtual = max(f.virtual, l.tag)
	l.tag, l.owed, l.entries[0] = f.virtual+e.cost(), len(l.entries) > 1, nil
	if len(l.entries) == 1 {
		l.entries = l.entries[:0]
		heap.Pop(&f.turns)
	} else {
		l.entries = l.entries[1:]
		heap.Fix(&f.turns, 0)
	}
	return e
}

// remove deletes the entries for which leaves returns true. It visits those of a lane in their order.
func (f *fairQueue) remove(leaves func(*Entry) bool) {
	f.turns = slices.DeleteFunc(f.turns, func(l *lane) bool {
		l.entries = slices.DeleteFunc(l.entries, leaves)
		return len(l.entries) == 0
	})
	heap.Init(&f.turns)
}

// forget deletes the lanes that have been idle since the given time.
func (f *fairQueue) forget(idle time.Time) {
	for key, l := range f.lanes {
		if len(l.entries) == 0 && l.used.Before(idle) {
			delete(f.lanes, key)
		}
	}
}
