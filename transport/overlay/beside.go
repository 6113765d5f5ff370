package overlay

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// When the direct way to a peer is as good as the one over the overlay.
const (
	lookEvery = 100 * time.Millisecond
	lossMost  = 0.02 // of its packets: with more, urgent messages come late too often
	trustAt   = 30   // looks in a row at which it was good, after which it is used again

	// It is slow if its round trip is more than so much longer than at its best, in milliseconds. What it was at its
	// best is forgotten in the course of so many looks, an hour: perhaps there is no other way any more.
	slowTimes, slowMore = 2, 20
	forget              = 36_000
)

// Beside is two ways to every peer: directly, which is used while it is as good, and over the overlay.
type Beside struct {
	direct, over transport.Transport
	ways         [group.MaxReplicas + 1]way
	done         chan struct{}
	once         sync.Once
	wg           sync.WaitGroup
}

// way is which of the two is used for a peer.
type way struct {
	over    atomic.Bool
	calls   [wire.Classes]sync.Mutex // one call of the handler at a time, whichever way a frame came
	good    int                      // looks since the direct one was last in trouble
	lost    uint64
	packets uint64
	sealed  bool    // the direct one has carried datagrams
	best    float64 // its shortest round trip, milliseconds; 0: not known yet
}

var _ transport.Transport = (*Beside)(nil)

// NewBeside returns a transport that owns both others.
func NewBeside(direct, over transport.Transport) *Beside {
	b := &Beside{direct: direct, over: over, done: make(chan struct{})}
	if links, ok := direct.(interface{ Watch() }); ok {
		links.Watch() // see mesh.Mesh
	}
	for i := range b.ways {
		b.ways[i].good = trustAt
	}
	return b
}

// Start starts both ways.
func (b *Beside) Start(h transport.Handler) error {
	both := func(from int, c transport.Class, frame []byte) {
		m := &b.ways[from].calls[c-1]
		m.Lock()
		defer m.Unlock()
		h(from, c, frame)
	}
	if err := b.direct.Start(both); err != nil {
		return err
	}
	if err := b.over.Start(both); err != nil {
		return err
	}
	b.wg.Go(b.lookLoop)
	return nil
}

// Send sends a frame by the better way.
func (b *Beside) Send(to int, f transport.Frame) {
	if to >= 1 && to < len(b.ways) && b.ways[to].over.Load() {
		b.over.Send(to, f)
		return
	}
	b.direct.Send(to, f)
}

// lookLoop chooses the ways.
func (b *Beside) lookLoop() {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		over := map[int]bool{}
		for _, p := range b.over.Peers() {
			over[p.ID] = p.Connected
		}
		for _, p := range b.direct.Peers() {
			b.ways[p.ID].look(&p, over[p.ID])
		}
		select {
		case <-tick.C:
		case <-b.done:
			return
		}
	}
}

// look chooses the way to a peer, of which the direct one is given.
func (w *way) look(p *transport.Peer, over bool) {
	const packet = 1400
	packets := p.SentBytes/packet + p.SentCount
	w.sealed = w.sealed || p.Datagrams
	silent := w.sealed && !p.Datagrams // TCP takes much longer to find out
	if silent || w.slow(p.RoundTrip) || float64(p.Lost-w.lost) > lossMost*float64(packets-w.packets) {
		w.good = 0
	} else {
		w.good++
	}
	w.lost, w.packets = p.Lost, packets
	w.over.Store(over && (!p.Connected || w.good < trustAt))
}

// slow takes the round trip of the direct way, and reports whether it has become much longer.
func (w *way) slow(trip float64) bool {
	switch {
	case trip == 0:
		return false
	case w.best == 0 || trip < w.best:
		w.best = trip
	default:
		w.best += (trip - w.best) / forget
	}
	return trip > slowTimes*w.best+slowMore
}

// Peers is the state of every peer by the way that is used.
func (b *Beside) Peers() []transport.Peer {
	all, over := b.direct.Peers(), b.over.Peers()
	for i := range all {
		p := &all[i]
		at, ok := slices.BinarySearchFunc(over, p.ID, func(o transport.Peer, id int) int { return cmp.Compare(o.ID, id) })
		if !ok {
			continue
		}
		o := over[at]
		if b.ways[p.ID].over.Load() {
			p.Connected, p.Why, p.Address, p.QueueAge = o.Connected, o.Why, o.Address, o.QueueAge
		}
		for c := range p.SentByClass {
			p.SentByClass[c] += o.SentByClass[c]
		}
		p.SentBytes, p.RecvBytes = p.SentBytes+o.SentBytes, p.RecvBytes+o.RecvBytes
		p.SentCount, p.RecvCount = p.SentCount+o.SentCount, p.RecvCount+o.RecvCount
		p.Queued, p.Dropped = p.Queued+o.Queued, p.Dropped+o.Dropped
		p.Demoted, p.Refused = p.Demoted+o.Demoted, p.Refused+o.Refused
	}
	return all
}

// Close ends both ways.
func (b *Beside) Close() error {
	b.once.Do(func() { close(b.done) })
	err := errors.Join(b.direct.Close(), b.over.Close())
	b.wg.Wait()
	return err
}
