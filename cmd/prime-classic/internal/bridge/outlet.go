package bridge

import (
	"context"
	"math"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/sys/chans"
)

const (
	// queueLength is the number of events that may wait for the application before it slows down delivery.
	queueLength = 8192
	// stallTime is how long a full queue may block delivery. It must exceed the two pauses of a system reset.
	stallTime = 3 * time.Second
	// resetPause separates a reset from other events. Spire's master aborts if it is still working on earlier ones,
	// and forgets the messages of peers that have already started on later ones.
	resetPause = time.Second
	// hangTime is how long an application may leave its events unread before it counts as unavailable.
	hangTime = 5 * time.Second

	// notOrdered is outlet.transferAt between a reset and the transfer signal.
	notOrdered = math.MaxUint64
)

// item is a datagram for the application.
type item struct {
	datagram      []byte
	before, after time.Duration // pauses, during which the application has nothing to read
	tracked       bool          // update outlet.read when the application has read it
	// A barrier is an event that a master ignores. When it has read one, its activity no longer stems from earlier
	// events. Other applications do not get it.
	barrier bool
}

// outlet is the queue of events for one run of the application.
type outlet struct {
	conn    ipc.Sender
	ctx     context.Context // ends with the connection
	close   context.CancelFunc
	queue   chan item
	taken   chan struct{} // signals room in the queue
	read    atomic.Uint64 // number of the last tracked item that the application has read
	written atomic.Uint64 // number of the last item in the socket
	reading atomic.Bool   // run has noticed a read since the last call of hung

	activity ipc.Activity
	master   atomic.Bool   // the application has the socket of Spire's master
	active   atomic.Uint64 // number of the last barrier, or 1, after which that socket has shown activity

	// These are guarded by Bridge.mu.
	pushed     uint64 // number of the last item
	resetAt    uint64 // number of the last reset
	stalled    bool   // events are dropped until the queue is empty
	transferAt uint64 // number of the barrier before the application's last transfer; 0 after a system reset
	asked      bool   // the application has requested a transfer
	holding    bool   // the newest event is held back, so that a refresh can omit it
	blocker    int    // if not 0, the peer whose recovery has postponed a degraded refresh to the next turn
	held       *item
	doublings  int       // of the timeout of a transfer
	fast       bool      // the last completed transfer took at most refreshGrace
	firstTry   time.Time // transfer.reached of the first attempt since then
	unread     int       // conn.Unread at the last call of hung
	readAt     time.Time // when hung last saw progress
}

func newOutlet(ctx context.Context, conn ipc.Sender, activity ipc.Activity) *outlet {
	const forResets = 8
	o := &outlet{conn: conn, queue: make(chan item, queueLength+forResets), taken: make(chan struct{}, 1),
		activity: activity, readAt: time.Now()}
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

// send queues or holds an event, and returns its number.
func (o *outlet) send(i item) uint64 {
	if !o.holding {
		o.push(i)
		return o.pushed
	}
	o.release()
	o.held = &item{datagram: i.datagram, tracked: i.tracked}
	return o.pushed + 1
}

func (o *outlet) release() {
	if o.held != nil {
		o.push(*o.held)
		o.held = nil
	}
}

// observed reports whether the application shows when it has received a state.
func (o *outlet) observed() bool { return o.active.Load() != 0 }

// usesTransfers reports whether the application is known to fetch state. A reset could cost any other its state.
func (o *outlet) usesTransfers() bool { return o.master.Load() || o.asked }

// transferred reports whether the application has reached its last transfer and, if it is observed, completed it.
func (o *outlet) transferred() bool {
	return o.read.Load() >= o.transferAt && (!o.observed() || o.active.Load() >= o.transferAt)
}

// hung reports whether events have stayed unread for hangTime. It must be called periodically.
func (o *outlet) hung() bool {
	unread := o.conn.Unread()
	if o.reading.Swap(false) || unread == 0 || unread < o.unread {
		o.readAt = time.Now()
	}
	o.unread = unread
	return time.Since(o.readAt) >= hangTime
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
	o.master.Store(o.activity.Clear())
	cleared := uint64(1) // the first item is a reset, which a master always passes on
	unread := 0          // before the previous write
	observe := func() {
		if o.active.Load() < cleared && o.activity.Seen() {
			o.active.Store(cleared)
		}
	}
	for poll := time.Tick(tick); ; {
		var i item
		select {
		case i = <-o.queue:
		case <-poll:
			observe()
			continue
		case <-o.ctx.Done():
			return
		}
		chans.Wake(o.taken)
		// Events wait here during a transfer, because a master can deadlock on those that it has buffered itself.
		if o.observed() && cleared > 1 && o.written.Load() == cleared+1 {
			end := time.Now().Add(refreshGrace)
			for observe(); o.active.Load() < cleared && time.Now().Before(end) && chans.Sleep(o.ctx, tick/20) == nil; {
				observe()
			}
		}
		if i.before > 0 && !o.drain(i.before) {
			return
		}
		if !i.barrier || o.master.Load() {
			previous := unread
			if unread = o.conn.Unread(); unread <= previous { // without a read, that write would have raised it
				o.reading.Store(true)
			}
			if _, err := o.conn.Write(i.datagram); err != nil {
				return
			}
		}
		if number := o.written.Add(1); i.tracked && o.drain(i.after) {
			if observe(); i.barrier {
				o.activity.Clear()
				cleared = number
			}
			o.read.Store(number)
		}
	}
}

// drain waits until the application has read everything, and then pauses. It reports false if the outlet was closed.
func (o *outlet) drain(pause time.Duration) bool {
	for wait := time.Millisecond; o.conn.Unread() > 0 && chans.Sleep(o.ctx, wait) == nil; {
		wait = min(2*wait, tick)
	}
	return chans.Sleep(o.ctx, pause) == nil
}
