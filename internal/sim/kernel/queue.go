package kernel

import (
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// EventKind says what an event does when its time has come.
type EventKind uint8

const (
	Arrive       EventKind = iota + 1 // env reaches node, from from, unless from crashed before departs
	Wake                              // node's machine asked to be woken
	Submit                            // clients submit updates; in an experiment, client number arg does
	Crash                             // node stops for ever
	Quieten                           // the storm is over
	Inspect                           // the checkers look at the whole world
	Probe                             // load of the quiet phase is submitted
	Strike                            // the leader stops for ever
	Freeze                            // a replica stands still in the quiet phase
	Depart                            // env comes to the link from from to node; its class is arg
	Transit                           // something happens at the links of a replica
	Finish                            // in an experiment: the CPU of node ends a phase
	Complete                          // a job that the core of node handed out has been done
	Synced                            // a commit of node's disk ends
	Tumble                            // node ends
	Rise                              // and starts again
	Checkpointed                      // node has written a checkpoint
	Fetched                           // a transfer of a state to node has ended, one way or the other
	Requested                         // the application of node asks for a transfer point
	Applied                           // the slow application of node takes what waits for it
	Resign                            // node votes against itself if it leads
)

// Event is one thing that will happen. Two events at one instant happen in the order in which they were scheduled.
type Event struct {
	At      clock.Instant
	Order   uint64
	Env     *wire.Envelope
	Said    wire.Message // what the core gave out, if env is from the node itself
	Done    *effect.Done
	Do      func() // the action; plain runs also dispatch on kind
	Departs clock.Instant
	Arg     int
	Life    int // of from, in which env departs
	Kind    EventKind
	Node    group.ID
	From    group.ID
}

func (e *Event) Before(f *Event) bool { return e.At < f.At || (e.At == f.At && e.Order < f.Order) }

// EventQueue is a binary heap of events, the earliest first.
type EventQueue struct {
	Heap  []Event
	order uint64
}

// Push schedules e after everything that was scheduled before for the same instant.
func (q *EventQueue) Push(e Event) {
	q.order++
	e.Order = q.order
	q.Insert(e)
}

// Insert schedules e in the place that its order gives it.
func (q *EventQueue) Insert(e Event) {
	q.Heap = append(q.Heap, e)
	i := len(q.Heap) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if !e.Before(&q.Heap[parent]) {
			break
		}
		q.Heap[i] = q.Heap[parent]
		i = parent
	}
	q.Heap[i] = e
}

// Pop takes the earliest event; false if there is none.
func (q *EventQueue) Pop() (Event, bool) {
	if len(q.Heap) == 0 {
		return Event{}, false
	}
	first := q.Heap[0]
	last := len(q.Heap) - 1
	e := q.Heap[last]
	q.Heap[last] = Event{}
	q.Heap = q.Heap[:last]
	if last > 0 {
		q.sink(e)
	}
	return first, true
}

// sink puts e where it belongs, from the root down.
func (q *EventQueue) sink(e Event) {
	i, n := 0, len(q.Heap)
	for {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && q.Heap[child+1].Before(&q.Heap[child]) {
			child++
		}
		if !q.Heap[child].Before(&e) {
			break
		}
		q.Heap[i] = q.Heap[child]
		i = child
	}
	q.Heap[i] = e
}
