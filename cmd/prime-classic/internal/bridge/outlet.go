package bridge

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

const (
	// queueLength is the number of events that may wait for the application before it slows down delivery.
	queueLength = 8192
	// stallTime is how long a full queue may block delivery. It must exceed the two pauses of a system reset.
	stallTime = 3 * time.Second
	// resetPause separates a reset from other events. Spire's master aborts if it is still working on earlier ones,
	// and forgets the messages of peers that have already started on later ones.
	resetPause = time.Second
)

// item is a datagram for the application.
type item struct {
	datagram      []byte
	before, after time.Duration // pauses, during which the application has nothing to read
	tracked       bool          // update outlet.read when the application has read it
}

// outlet is the queue of events for one run of the application.
type outlet struct {
	conn  ipc.Sender
	ctx   context.Context // ends with the connection
	close context.CancelFunc
	queue chan item
	taken chan struct{} // signals room in the queue
	read  atomic.Uint64 // number of the last tracked item that the application has read

	// These are guarded by Bridge.mu.
	pushed  uint64 // number of the last item
	resetAt uint64 // number of the last reset
	stalled bool   // events are dropped until the queue is empty
}

func newOutlet(ctx context.Context, conn ipc.Sender) *outlet {
	const forResets = 8
	o := &outlet{conn: conn, queue: make(chan item, queueLength+forResets), taken: make(chan struct{}, 1)}
	o.ctx, o.close = context.WithCancel(ctx)
	context.AfterFunc(o.ctx, func() { _ = conn.Close() })
	go o.run()
	return o
}

// push queues an item without blocking.
func (o *outlet) push(i item) {
	select {
	case o.queue <- i:
		o.pushed++
	default:
		o.stalled = true
	}
}

func (o *outlet) full() bool { return len(o.queue) >= queueLength }

// awaitRoom reports false if the queue stays full for stallTime.
func (o *outlet) awaitRoom() bool {
	for limit := time.After(stallTime); o.full(); {
		select {
		case <-o.taken:
		case <-o.ctx.Done():
			return false
		case <-limit:
			return !o.full()
		}
	}
	return true
}

func (o *outlet) run() {
	defer o.close()
	for number := uint64(1); ; number++ {
		var i item
		select {
		case i = <-o.queue:
		case <-o.ctx.Done():
			return
		}
		select {
		case o.taken <- struct{}{}:
		default:
		}
		if i.before > 0 && !o.drain(i.before) {
			return
		}
		if _, err := o.conn.Write(i.datagram); err != nil {
			return
		}
		if i.tracked && o.drain(i.after) {
			o.read.Store(number)
		}
	}
}

// drain waits until the application has read everything, and then pauses. It reports false if the outlet was closed.
func (o *outlet) drain(pause time.Duration) bool {
	for wait := time.Millisecond; o.conn.Unread() && sleep(o.ctx, wait); {
		wait = min(2*wait, tick)
	}
	return sleep(o.ctx, pause)
}

// sleep reports false if ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
