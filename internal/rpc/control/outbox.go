package control

import (
	"runtime"
	"sync"

	"github.com/primebft/prime/internal/sys/vnet"
)

// outboxBytes is how much waits for a replica that does not read, before who adds to it waits, too.
const outboxBytes = 256 << 10

// outbox gathers requests of many callers into few writes: when a replica has executed hundreds of updates at
// once, as many callers send their next.
type outbox struct {
	mu      sync.Mutex
	written sync.Cond
	next    []byte
	spare   []byte // the memory of the last write
	added   uint64 // requests
	done    uint64 // those of them that are written, or never will be
	writing bool   // a goroutine writes until next is empty
}

// add queues a request when there is room, and returns its number.
func (o *outbox) add(q *request) uint64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.next) > outboxBytes {
		o.written.Wait()
	}
	o.next = q.append(o.next)
	o.added++
	return o.added
}

// flush has a request written soon, with what others have added. wait says that it returns after that.
func (o *outbox) flush(sock vnet.Stream, number uint64, wait bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.writing && o.done < number {
		o.writing = true
		o.mu.Unlock()
		runtime.Gosched() // who else is about to add something does it first
		o.mu.Lock()
		if o.write(sock); len(o.next) == 0 {
			o.writing = false
		} else {
			go o.rest(sock) // this caller is not kept for what others go on to add
		}
	}
	for wait && o.done < number {
		o.written.Wait()
	}
}

// rest writes until there is nothing left.
func (o *outbox) rest(sock vnet.Stream) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for len(o.next) > 0 {
		o.write(sock)
	}
	o.writing = false
}

// write writes what there is. The caller holds the lock, which others can have meanwhile.
func (o *outbox) write(sock vnet.Stream) {
	now, last := o.next, o.added
	o.next = o.spare[:0]
	o.mu.Unlock()
	_, err := sock.Write(now)
	o.mu.Lock()
	if err != nil { // the reader knows better why, and tells everybody who waits
		_ = sock.CloseWrite()
		o.next, last = nil, o.added
	}
	o.spare, o.done = now, last
	o.written.Broadcast()
}
