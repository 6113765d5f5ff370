// Package events turns samples of a replica's state into events, and queues them for readers. Sampling keeps events out
// of the protocol's path: a replica without readers does no work for them, and no reader can delay a replica.
package events

import (
	"context"
	"sync"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

const (
	// sampleInterval is the time between two samples.
	sampleInterval = 20 * time.Millisecond
	// maxQueued is how many events may wait for one reader. It exceeds the size of a complete state.
	maxQueued = 256
)

// Feed is the source of one replica's events. It is safe for concurrent use.
type Feed struct {
	sample  func() (Sample, bool)
	stopped <-chan struct{}

	mu       sync.Mutex
	readers  map[*reader]struct{}
	sampling bool   // the goroutine runs
	begun    uint64 // samples that have been started
}

// reader is the queue of one call of Read. The feed's mutex guards it.
type reader struct {
	queue  []Event
	wake   chan struct{}
	after  uint64 // samples up to this one were started before the call, and may be outdated
	primed bool   // the initial state has been queued
}

// New returns the feed of a replica that closes stopped when it stops. sample returns false if the replica has no
// state to report, as between two epochs.
func New(sample func() (Sample, bool), stopped <-chan struct{}) *Feed {
	return &Feed{sample: sample, stopped: stopped, readers: map[*reader]struct{}{}}
}

// Read calls yield with the current state and then with each change. It returns when yield returns false, ctx ends, or
// the replica has stopped and the queue is empty.
func (f *Feed) Read(ctx context.Context, yield func(Event) bool) {
	r := f.subscribe()
	defer f.unsubscribe(r)
	for stopped := false; ctx.Err() == nil; {
		if e, ok := f.take(r); ok {
			if !yield(e) {
				return
			}
			continue
		}
		if stopped {
			return
		}
		select {
		case <-r.wake:
		case <-f.stopped:
			stopped = true
		case <-ctx.Done():
		}
	}
}

func (f *Feed) subscribe() *reader {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := &reader{wake: make(chan struct{}, 1), after: f.begun}
	f.readers[r] = struct{}{}
	if !f.sampling {
		f.sampling = true
		go f.run()
	}
	return r
}

func (f *Feed) unsubscribe(r *reader) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.readers, r)
}

func (f *Feed) take(r *reader) (e Event, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(r.queue) == 0 {
		return e, false
	}
	e, r.queue = r.queue[0], r.queue[1:]
	return e, true
}

// run samples while there are readers, until the replica stops.
func (f *Feed) run() {
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	var current state
	for f.begin() {
		if sample, ok := f.sample(); ok {
			old := current
			current = old.next(sample)
			f.publish(old, current)
		}
		select {
		case <-tick.C:
		case <-f.stopped:
			return
		}
	}
}

// begin reports whether another sample is needed, and counts it.
func (f *Feed) begin() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.begun++
	f.sampling = len(f.readers) > 0
	return f.sampling
}

// publish queues the events of one sample for every reader.
func (f *Feed) publish(old, current state) {
	changes := current.since(old)
	f.mu.Lock()
	defer f.mu.Unlock()
	for r := range f.readers {
		switch {
		case r.after == f.begun, r.primed && len(changes) == 0:
			continue
		case !r.primed:
			r.queue, r.primed = current.since(state{}), true
		case len(r.queue)+len(changes) > maxQueued:
			r.queue = append([]Event{current.event(Missed, 0)}, current.since(state{})...)
		default:
			r.queue = append(r.queue, changes...)
		}
		chans.Wake(r.wake)
	}
}
