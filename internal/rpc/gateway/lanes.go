package gateway

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// lanes limits the memory of the updates that wait for admission, by client. A client whose lane is full is not read.
type lanes struct {
	mu       sync.Mutex
	most     int // bytes of one lane
	least    int // bytes that each lane may have, however many there are
	share    int // bytes that all lanes share, beyond that
	patience func() time.Duration
	bytes    int
	closed   bool
	byClient map[wire.ClientID]*lane
}

// lane is one client's account. It lives as long as the client is connected or has updates.
type lane struct {
	q      *lanes
	client wire.ClientID
	users  int       // sessions
	bytes  int       // reserved
	full   time.Time // when it filled up; zero once admission has emptied half of it
	room   sync.Cond // bytes, queue or closed has changed
	queue  []*int    // the costs of the batches that wait for space, the oldest first; at most one for each session

	executed atomic.Int64  // see admission.Entry.Executed
	newest   atomic.Uint64 // the number of the last update in that count
}

// countExecuted counts an update once, although several sessions may be told of it in turn.
func (l *lane) countExecuted(seq uint64) {
	if l.newest.Swap(seq) != seq {
		l.executed.Add(1)
	}
}

// laneCost is what count updates, with so many bytes of payload in all, take of a lane.
func laneCost(count, payloads int) int { return payloads + count*admission.UpdateCost }

func (q *lanes) init(cfg *Config) {
	q.most, q.least, q.share = cfg.ClientBytes, 2*laneCost(1, cfg.UpdateBytes), cfg.AllClientBytes
	q.byClient, q.patience = map[wire.ClientID]*lane{}, cfg.patience
}

// join returns the client's lane for one more session.
func (q *lanes) join(client wire.ClientID) *lane {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.byClient[client]
	if l == nil {
		l = &lane{q: q, client: client}
		l.room.L = &q.mu
		q.byClient[client] = l
	}
	l.users++
	return l
}

// leave takes a session from a lane.
func (q *lanes) leave(l *lane) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.users--
	q.prune(l)
}

func (q *lanes) prune(l *lane) {
	if l.users == 0 && l.bytes == 0 {
		delete(q.byClient, l.client)
	}
}

// reserve waits for space for a batch of this laneCost. It returns 0, or why the batch is refused. A client that
// retries is refused if its lane has been full for long: it would take the wait in its connection for censorship.
// beforeWait is called without the lock if the lane is full.
func (l *lane) reserve(cost int, retries bool, beforeWait func()) clientwire.Why {
	q := l.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(l.queue) > 0 || l.bytes+cost > q.bound() {
		if !l.awaitSpace(cost, retries, beforeWait) {
			return clientwire.Overloaded
		}
	}
	if q.closed {
		return clientwire.Closing
	}
	l.bytes, q.bytes = l.bytes+cost, q.bytes+cost
	return 0
}

// awaitSpace waits until a batch fits or the gateway closes, and returns false if the batch is refused. The caller
// holds the lock, which is released meanwhile.
func (l *lane) awaitSpace(cost int, retries bool, beforeWait func()) bool {
	q, batch := l.q, &cost
	l.queue = append(l.queue, batch)
	defer func() {
		l.queue = slices.DeleteFunc(l.queue, func(other *int) bool { return other == batch })
	}()
	if !l.fits(batch) {
		q.mu.Unlock()
		beforeWait()
		q.mu.Lock()
	}
	for !q.closed && !l.fits(batch) {
		if l.full.IsZero() {
			l.full = time.Now()
		} else if retries && time.Since(l.full) >= q.patience() {
			l.room.Broadcast() // later batches may fit now
			return false
		}
		l.room.Wait()
	}
	return true
}

// fits reports whether the lane has space for a waiting batch and all before it. Otherwise the small updates of one
// session could take the space for which another session's large update waits.
func (l *lane) fits(batch *int) bool {
	free := l.q.bound() - l.bytes
	for _, cost := range l.queue {
		free -= *cost
		if cost == batch || free < 0 {
			break
		}
	}
	return free >= 0
}

// bound is how many bytes a lane may have. The shares are equal, so that no client can take all the memory.
func (q *lanes) bound() int { return max(q.least, min(q.most, q.share/max(1, len(q.byClient)))) }

// release returns what was reserved for a batch.
func (l *lane) release(cost int, admitted bool) {
	q := l.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if l.bytes, q.bytes = l.bytes-cost, q.bytes-cost; admitted && l.bytes <= q.bound()/2 {
		l.full = time.Time{}
	}
	l.room.Broadcast()
	q.prune(l)
}

func (q *lanes) queued() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

func (q *lanes) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	for _, l := range q.byClient {
		l.room.Broadcast()
	}
}
