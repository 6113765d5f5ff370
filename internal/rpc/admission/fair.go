package admission

import (
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// UpdateCost is what an update is charged besides its payload, in bytes.
const UpdateCost = 256

// prepaid is the most that an entry waits for of its own cost. The next entry of its lane waits for the rest.
// Otherwise a large update could be refused again and again before its turn.
const prepaid = 2 * UpdateCost

const (
	// maxDebt limits the charge for service at other replicas, as a multiple of lane.usualCost.
	maxDebt = 16
	// lightRate is the highest demand, in updates per second, at which a lane counts as light. The lane's tag does
	// not show this, because a heavy client is often owed a turn at a replica that it rarely uses.
	lightRate = 8
)

// fairQueue gives each lane the same number of bytes, by self-clocked fair queueing (Golestani 1994). The first entry
// of an idle lane waits for at most two entries of every other lane.
//
// A lane also pays for the updates that other replicas have introduced for its key (Wang and Merchant 2007). A heavy
// client's refused updates visit all replicas, so it would otherwise have n times the share of a client that uses one.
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
	entries   []*Entry
	tag       int64     // virtual time at which the first entry leaves, or until which the last one has paid
	owed      bool      // it has waited for that turn, and keeps it if its entries are refused
	inFlight  load      // of its admitted entries
	used      time.Time // of its last entry
	demand    float64   // updates per second that arrived here, or that other replicas introduced
	admitted  int64     // updates that were admitted here, and that no Entry.Executed has counted yet
	unpaid    int64     // cost of updates through other replicas or the reserve, which the tag does not include yet
	last      load      // of its last entry
	refused   load      // of a client's entry that was refused, until the lane gets another entry or its turn
	usualCost int64     // of the smaller of its last two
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

func (a load) cost() int64   { return int64(a.bytes + a.updates*UpdateCost) }
func (e *Entry) cost() int64 { return e.load.cost() }

// join sets the lane of an entry.
func (f *fairQueue) join(e *Entry) {
	key := laneKey{e.Batch[0].Client, e.Source}
	if e.lane = f.lanes[key]; e.lane == nil {
		e.lane = &lane{tag: f.virtual, used: e.since}
		f.lanes[key] = e.lane
	}
	e.lane.refused = load{}
	e.lane.note(e)
}

// note records an entry, and the updates that other replicas have introduced since the previous one. Their size is not
// known, and is assumed to be that of the smaller updates in the two entries.
func (l *lane) note(e *Entry) {
	each := min(l.last.cost()/int64(max(1, l.last.updates)), e.cost()/int64(e.load.updates))
	updates, elsewhere := int64(e.load.updates), int64(e.Executed)-l.admitted
	if l.admitted = max(0, -elsewhere); elsewhere > 0 && each > 0 {
		l.unpaid += elsewhere * each
		updates += elsewhere
	}
	l.demand = (l.demand + float64(updates)) / (1 + e.since.Sub(l.used).Seconds()) // an average over about a second
	l.usualCost, l.last, l.used = min(l.last.cost(), e.cost()), e.load, e.since
}

// chargeUnpaid delays the next turn of a lane.
func (f *fairQueue) chargeUnpaid(l *lane) {
	l.tag, l.unpaid = max(l.tag, min(l.tag+l.unpaid, f.virtual+maxDebt*l.usualCost)), 0
}

// takeAll removes the entries of a lane.
func (f *fairQueue) takeAll(l *lane) (entries []*Entry) {
	if len(l.entries) > 0 {
		heap.Remove(&f.turns, slices.Index(f.turns, l))
	}
	entries, l.entries = l.entries, nil
	return entries
}

func (f *fairQueue) push(e *Entry) {
	l := e.lane
	if l.entries = append(l.entries, e); len(l.entries) == 1 {
		if !l.owed {
			f.chargeUnpaid(l)
			l.tag, l.owed = max(l.tag, f.virtual+min(e.cost(), prepaid)), true
		}
		heap.Push(&f.turns, l)
	}
}

// popOverdue removes the first entry of the overdue lane with the earliest turn, or returns nil. A light lane is
// overdue if its turn has passed while it had no entry, because its last one had been refused.
func (f *fairQueue) popOverdue() *Entry {
	if len(f.turns) == 0 || f.turns[0].tag >= f.virtual {
		return nil
	}
	earliest, tag := -1, f.virtual
	for i, l := range f.turns {
		if l.tag < tag && l.demand <= lightRate {
			earliest, tag = i, l.tag
		}
	}
	if earliest < 0 {
		return nil
	}
	return f.popAt(earliest)
}

// held returns the places in the window that are held for refused lanes.
func (f *fairQueue) held() (sum load) {
	for _, l := range f.lanes {
		if len(l.entries) == 0 && l.demand <= lightRate {
			sum = sum.plus(l.refused)
		}
	}
	return sum
}

// pop removes the entry whose turn it is. There must be one.
func (f *fairQueue) pop() *Entry { return f.popAt(0) }

// popAt removes the first entry of the lane with the given index in turns.
func (f *fairQueue) popAt(i int) *Entry {
	l := f.turns[i]
	e := l.entries[0]
	f.virtual = max(f.virtual, l.tag)
	l.refused = load{}
	l.tag, l.owed, l.entries[0] = f.virtual+e.cost(), len(l.entries) > 1, nil
	if f.chargeUnpaid(l); len(l.entries) == 1 {
		l.entries = l.entries[:0]
		heap.Remove(&f.turns, i)
	} else {
		l.entries = l.entries[1:]
		heap.Fix(&f.turns, i)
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
	maps.DeleteFunc(f.lanes, func(_ laneKey, l *lane) bool { return len(l.entries) == 0 && l.used.Before(idle) })
}
