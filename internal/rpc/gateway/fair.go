package gateway

import (
	"sync"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

const (
	updateCost = 256     // what an update is charged besides its payload: its place in queues, its work
	quantum    = 8 << 10 // what a client may submit each time it is its turn
)

// fairQueue holds the updates that wait for the backend, by client, and takes from the clients in turn, the same number of
// bytes from each (deficit round robin, Shreedhar and Varghese 1995): however much one client sends, another's update waits
// for at most a quantum of every other client. A client whose lane is full is not read.
type fairQueue struct {
	mu     sync.Mutex
	most   int // bytes of one lane
	least  int // bytes that each lane may have, however many there are
	share  int // bytes that all lanes share, beyond that
	bytes  int
	closed bool
	lanes  map[wire.ClientID]*lane
	turn   []*lane   // lanes that have updates; the first is next
	work   sync.Cond // turn or closed has changed
}

// lane is one client's updates. It lives as long as the client is connected or has updates.
type lane struct {
	q       *fairQueue
	client  wire.ClientID
	users   int // sessions
	bytes   int // reserved and queued
	deficit int
	items   []waitingBatch // the oldest first
	room    sync.Cond      // bytes or closed has changed
}

// waitingBatch is one batch and the session that wants to hear of it.
type waitingBatch struct {
	batch wire.Batch
	from  *session
	since time.Time
	cost  int
}

// laneCost is what count updates, with so many bytes of payload in all, take of a lane.
func laneCost(count, payloads int) int { return payloads + count*updateCost }

func (q *fairQueue) init(cfg *Config) {
	q.most, q.least, q.share = cfg.ClientBytes, 2*(cfg.UpdateBytes+updateCost), cfg.AllClientBytes
	q.lanes, q.work.L = map[wire.ClientID]*lane{}, &q.mu
}

// join returns the client's lane for one more session.
func (q *fairQueue) join(client wire.ClientID) *lane {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lanes[client]
	if l == nil {
		l = &lane{q: q, client: client}
		l.room.L = &q.mu
		q.lanes[client] = l
	}
	l.users++
	return l
}

// leave takes a session from a lane. What it queued stays queued.
func (q *fairQueue) leave(l *lane) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l.users--
	q.prune(l)
}

func (q *fairQueue) prune(l *lane) {
	if l.users == 0 && len(l.items) == 0 {
		delete(q.lanes, l.client)
	}
}

// reserve waits for room for a batch of this laneCost; false if the gateway is closing.
func (l *lane) reserve(cost int) bool {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	for !l.q.closed && l.bytes+cost > l.q.bound() {
		l.room.Wait()
	}
	if l.q.closed {
		return false
	}
	l.charge(cost)
	return true
}

// bound is how many bytes a lane may have: fewer when there are many. Equal shares instead of one pool, so that nobody can
// take all of it and make the others wait.
func (q *fairQueue) bound() int { return max(q.least, min(q.most, q.share/max(1, len(q.lanes)))) }

// release gives back what was reserved for a batch that will not be queued.
func (l *lane) release(cost int) {
	l.q.mu.Lock()
	defer l.q.mu.Unlock()
	l.charge(-cost)
}

func (l *lane) charge(n int) {
	l.bytes += n
	l.q.bytes += n
	if n < 0 {
		l.room.Broadcast()
	}
}

// push queues a batch for which there is room; false if the gateway is closing.
func (l *lane) push(batch wire.Batch, from *session) bool {
	q := l.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	l.items = append(l.items, waitingBatch{batch, from, time.Now(), laneCost(len(batch), batch.PayloadBytes())})
	if len(l.items) == 1 {
		q.turn = append(q.turn, l)
		q.work.Signal()
	}
	return true
}

// await waits until an update is queued; false if the gateway is closing.
func (q *fairQueue) await() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.turn) == 0 && !q.closed {
		q.work.Wait()
	}
	return !q.closed
}

// pop removes the batch whose turn it is; false if there is none, or the gateway is closing.
func (q *fairQueue) pop() (w waitingBatch, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.turn) == 0 || q.closed {
		return w, false
	}
	l := q.turn[0]
	for l.deficit < l.items[0].cost {
		l.deficit += quantum
		if l.deficit >= l.items[0].cost && len(q.turn) == 1 {
			break
		}
		copy(q.turn, q.turn[1:])
		q.turn[len(q.turn)-1] = l
		l = q.turn[0]
	}
	return q.take(l), true
}

// take removes the oldest batch of a lane that has one.
func (q *fairQueue) take(l *lane) waitingBatch {
	w := l.items[0]
	l.items[0] = waitingBatch{}
	l.items = l.items[1:]
	l.deficit = max(0, l.deficit-w.cost)
	l.charge(-w.cost)
	if len(l.items) == 0 {
		l.items, l.deficit = nil, 0
		for i, t := range q.turn {
			if t == l {
				copy(q.turn[i:], q.turn[i+1:])
				q.turn[len(q.turn)-1] = nil
				q.turn = q.turn[:len(q.turn)-1]
				break
			}
		}
		q.prune(l)
	}
	return w
}

// stale removes every update that waits since before then.
func (q *fairQueue) stale(then time.Time) (all []waitingBatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := 0; i < len(q.turn); {
		l, before := q.turn[i], len(q.turn)
		for len(l.items) > 0 && l.items[0].since.Before(then) {
			all = append(all, q.take(l))
		}
		if len(q.turn) == before {
			i++
		}
	}
	return all
}

func (q *fairQueue) queued() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.bytes
}

func (q *fairQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.work.Broadcast()
	for _, l := range q.lanes {
		l.room.Broadcast()
	}
}
