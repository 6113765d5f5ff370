package ownclient

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/server/node"
)

const (
	// callbackBacklog is the number of queued callbacks at which new asynchronous calls wait.
	callbackBacklog = 1024
	// maxCallbacks is the number at which calls from a callback fail. They cannot wait, because their goroutine is the
	// one that shortens the queue.
	maxCallbacks = 1 << 16
)

var errCallbacks = fmt.Errorf("%w: %d callbacks of SubmitAsync wait for the one that is running; submit from another "+
	"goroutine", node.ErrOverloaded, maxCallbacks)

// callbacks calls a program's functions on a goroutine of its own, one at a time and in the order of the outcomes. The
// goroutine that delivers results therefore never waits for the program, and a callback may submit.
type callbacks struct {
	backlog atomic.Int64  // callbacks that have not returned
	runner  atomic.Uint64 // the ID of the goroutine that calls them

	mu      sync.Mutex
	added   sync.Cond
	queue   []callback
	running bool          // the goroutine exists
	closed  bool          // it exits whenever the queue is empty
	changed chan struct{} // closed when a callback returns; nil if no goroutine waits for that
}

type callback struct {
	done   func(Result, error)
	result Result
	err    error
}

// add queues a callback. It never blocks.
func (q *callbacks) add(call callback) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, call)
	q.backlog.Add(1)
	if !q.running {
		q.running, q.added.L = true, &q.mu
		go q.run()
	}
	q.added.Signal()
}

func (q *callbacks) run() {
	q.runner.Store(delivery.GoroutineID())
	for batch := q.take(nil); len(batch) > 0; batch = q.take(batch) {
		for i, call := range batch {
			batch[i] = callback{}
			call.done(call.result, call.err)
			q.returned()
		}
	}
}

// take waits for callbacks, and exchanges the queue for an empty slice. If it returns none, the goroutine must exit.
func (q *callbacks) take(spare []callback) (batch []callback) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.queue) == 0 && !q.closed {
		q.added.Wait()
	}
	batch, q.queue = q.queue, spare[:0]
	q.running = len(batch) > 0
	return batch
}

func (q *callbacks) returned() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.backlog.Add(-1)
	if q.changed != nil {
		close(q.changed)
		q.changed = nil
	}
}

// progress returns a channel that is closed when the next callback returns, or nil if the backlog is below limit.
func (q *callbacks) progress(limit int64) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.backlog.Load() < limit {
		return nil
	}
	if q.changed == nil {
		q.changed = make(chan struct{})
	}
	return q.changed
}

// admit slows a program down to the speed of its callbacks, which bounds the queue.
func (q *callbacks) admit(ctx context.Context) error {
	switch backlog := q.backlog.Load(); {
	case backlog < callbackBacklog:
		return nil
	case delivery.GoroutineID() != q.runner.Load():
	case backlog < maxCallbacks:
		return nil
	default:
		return errCallbacks
	}
	for next := q.progress(callbackBacklog); next != nil; next = q.progress(callbackBacklog) {
		select {
		case <-next:
		case <-ctx.Done():
			return fmt.Errorf("the update has not been accepted: %d callbacks of earlier updates have not returned: %w",
				callbackBacklog, ctx.Err())
		}
	}
	return nil
}

// close waits for the queued callbacks, but for none longer than delivery.Grace: it may be the one that is closing the
// replica. Later callbacks are still called.
func (q *callbacks) close() {
	q.mu.Lock()
	q.closed = true
	q.added.Signal()
	q.mu.Unlock()
	for next := q.progress(1); next != nil; next = q.progress(1) {
		select {
		case <-next:
		case <-time.After(delivery.Grace):
			return
		}
	}
}
