// Package memory implements transport.Transport within one process, for tests. It uses the same scheduler as the real
// transport, and can simulate partitions.
package memory

import (
	"bytes"
	"cmp"
	"errors"
	"sync"

	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/transport"
)

// Options describe a network. Only Replicas is required.
type Options struct {
	Replicas    int // their IDs are 1..n
	BudgetBytes int // queued per pair, direction and class; 1 MiB if zero
	MaxFrame    int // bytes; as large as the budget if zero
}

// Network is a full mesh of replicas 1..n. It is safe for concurrent use.
type Network struct {
	o     Options
	clock *clock.Real

	mu        sync.Mutex        // guards the network, its links and its endpoints
	links     map[[2]int]*link  // by sender and receiver
	endpoints map[int]*endpoint // those that are open
}

// link is one direction between two replicas.
type link struct {
	queue   *schedule.Scheduler // nil while the sender is closed
	changed sync.Cond
	cut     bool

	bytes, count, dropped uint64
}

// NewNetwork returns a network of n replicas with default limits.
func NewNetwork(n int) *Network { return New(Options{Replicas: n}) }

// New returns a network.
func New(o Options) *Network {
	o.BudgetBytes = cmp.Or(o.BudgetBytes, 1<<20)
	o.MaxFrame = cmp.Or(o.MaxFrame, o.BudgetBytes)
	n := &Network{o: o, clock: clock.NewReal(), links: map[[2]int]*link{}, endpoints: map[int]*endpoint{}}
	for from := 1; from <= o.Replicas; from++ {
		for _, to := range n.others(from) {
			n.links[[2]int{from, to}] = &link{changed: sync.Cond{L: &n.mu}}
		}
	}
	return n
}

func (n *Network) others(id int) (ids []int) {
	for other := 1; other <= n.o.Replicas; other++ {
		if other != id {
			ids = append(ids, other)
		}
	}
	return ids
}

// link returns nil unless the two are different replicas of the network.
func (n *Network) link(from, to int) *link { return n.links[[2]int{from, to}] }

// Endpoint returns a replica's transport, not started. A restart closes it and gets a new one. If there is no such
// replica, or its previous transport is open, the new one is closed from the start.
func (n *Network) Endpoint(id int) transport.Transport {
	n.mu.Lock()
	defer n.mu.Unlock()
	if id < 1 || id > n.o.Replicas || n.endpoints[id] != nil {
		return &endpoint{Network: New(Options{}), id: id}
	}
	for _, to := range n.others(id) {
		l := n.link(id, to)
		l.queue = schedule.New(schedule.Options{Sources: n.o.Replicas, BudgetBytes: n.o.BudgetBytes})
		l.bytes, l.count, l.dropped = 0, 0, 0
	}
	n.endpoints[id] = &endpoint{Network: n, id: id}
	return n.endpoints[id]
}

// Cut stops all traffic between two replicas, both ways. Frames wait, as far as they fit the budget.
func (n *Network) Cut(a, b int) { n.setCut(a, b, true) }

// Heal ends a Cut.
func (n *Network) Heal(a, b int) { n.setCut(a, b, false) }

func (n *Network) setCut(a, b int, cut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range []*link{n.link(a, b), n.link(b, a)} {
		l.cut = cut
		l.changed.Broadcast()
	}
}

// endpoint is one replica's transport.
type endpoint struct {
	*Network
	id         int
	started    bool
	delivering sync.WaitGroup
}

func (e *endpoint) closed() bool { return e.endpoints[e.id] != e }

func (e *endpoint) Start(h transport.Handler) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.closed():
		return transport.ErrClosed
	case e.started:
		return errors.New("transport: started twice")
	}
	e.started = true
	for _, from := range e.others(e.id) {
		for c := transport.Timely; c <= transport.Bulk; c++ {
			e.delivering.Go(func() {
				for frame := e.next(from, c); frame != nil; frame = e.next(from, c) {
					h(from, c, bytes.Clone(frame)) // as from a real network, each receiver gets its own bytes
				}
			})
		}
	}
	return nil
}

// next waits for a frame, and returns nil when the endpoint is closed.
func (e *endpoint) next(from int, c transport.Class) []byte {
	e.mu.Lock()
	defer e.mu.Unlock()
	for l := e.link(from, e.id); !e.closed(); l.changed.Wait() {
		if l.cut || l.queue == nil {
			continue
		}
		got, _ := l.queue.Take(0, c, 1, nil)
		if len(got) > 0 {
			l.bytes += uint64(len(got[0]))
			l.count++
			return got[0]
		}
	}
	return nil
}

func (e *endpoint) Send(to int, f transport.Frame) {
	e.mu.Lock()
	defer e.mu.Unlock()
	switch l := e.link(e.id, to); {
	case l == nil || e.closed():
	case f.Class < transport.Timely || f.Class > transport.Bulk || len(f.Bytes) == 0 || len(f.Bytes) > e.o.MaxFrame:
		l.dropped++
	default:
		l.dropped += uint64(l.queue.Push(e.clock.Now(), f).Dropped)
		l.changed.Broadcast()
	}
}

func (e *endpoint) Peers() []transport.Peer {
	e.mu.Lock()
	defer e.mu.Unlock()
	all := []transport.Peer{}
	for _, id := range e.others(e.id) {
		in, out, peer := e.link(id, e.id), e.link(e.id, id), e.endpoints[id]
		p := transport.Peer{ID: id, Address: "memory", RecvBytes: in.bytes, RecvCount: in.count,
			SentBytes: out.bytes, SentCount: out.count, Dropped: out.dropped}
		if out.queue != nil {
			p.Queued, p.QueueAge = out.queue.Queued(), out.queue.Ages(e.clock.Now())
		}
		p.Connected = !out.cut && !e.closed() && peer != nil && peer.started
		if !p.Connected {
			p.Why = "the link is cut, or one of its ends is not running"
		}
		all = append(all, p)
	}
	return all
}

// Close ends delivery and waits until the handler has returned for the last time. The handler must not call it.
func (e *endpoint) Close() error {
	e.mu.Lock()
	if !e.closed() {
		delete(e.endpoints, e.id)
		for _, id := range e.others(e.id) {
			e.link(e.id, id).queue = nil
			e.link(id, e.id).changed.Broadcast()
		}
	}
	e.mu.Unlock()
	e.delivering.Wait()
	return nil
}
