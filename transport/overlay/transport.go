package overlay

import (
	"cmp"
	"context"
	"crypto/aes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/net/antireplay"
	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/identity"
)

// Attachment is a node that a replica uses.
type Attachment struct {
	Network string // "tcp" or "unix"
	Address string
	Node    ed25519.PublicKey
}

// Options are what the transport of a replica is made with. All but Rules, Contract, Logger and Renew are required.
type Options struct {
	Self        int
	Peers       map[int]ed25519.PublicKey // the other replicas
	Key         ed25519.PrivateKey        // of this one
	ClusterID   [32]byte                  // keys bind it: a hash of cluster id, configuration and epoch
	Rules       int                       // the cluster's protocol version, which selects packet formats
	Nodes       []Attachment              // one, or two of which one may fail
	BudgetBytes int                       // queued per peer and class
	MaxFrame    func(transport.Class) int // largest frame, bytes
	Contract    schedule.Contract         // of TIMELY, per source
	Logger      *slog.Logger

	// Renew is given the text of the topology that a node has, once whenever the replica has attached to it. It returns
	// the nodes that the replica is to use from now on; nil: those that it uses already.
	Renew func(topology []byte) []Attachment
}

// MaxFrame is the largest frame that the overlay carries.
const MaxFrame = MaxPacket - 4<<10

func (o *Options) check() error {
	switch {
	case o.Self < 1 || o.Self > group.MaxReplicas:
		return fmt.Errorf("overlay: Self is %d: it must be 1..%d", o.Self, group.MaxReplicas)
	case len(o.Key) != ed25519.PrivateKeySize:
		return errors.New("overlay: Key is not an Ed25519 private key")
	case len(o.Nodes) == 0:
		return errors.New("overlay: Nodes is empty: it lists the overlay nodes that the replica uses")
	case o.MaxFrame == nil || o.BudgetBytes <= 0:
		return errors.New("overlay: MaxFrame and BudgetBytes are missing")
	}
	for c := transport.Timely; c <= transport.Bulk; c++ {
		if n := o.MaxFrame(c); n < 1 || n > MaxFrame {
			return fmt.Errorf("overlay: MaxFrame(%s) is %d bytes: the overlay carries 1..%d; lower the cluster's "+
				"limits.request_bytes and limits.update_bytes (256KiB fits, with limits.request_updates up to 1024), "+
				"or remove network.overlay from node.toml", c, n, MaxFrame)
		}
	}
	return nil
}

// Transport is the transport of a replica over the overlay network.
type Transport struct {
	o       Options
	life    uint64 // identifies this run; even, because 1.9.0 sends plaintext to an odd one
	clock   *clock.Real
	handler transport.Handler
	cert    tls.Certificate
	wake    chan struct{}
	ctx     context.Context
	cancel  context.CancelFunc
	wg      sync.WaitGroup

	mu       sync.Mutex
	started  bool
	closed   bool
	nodes    []*attachment
	partners [group.MaxReplicas + 1]*partner // nil: not a peer
	sentAt   [wire.Classes]clock.Instant     // when the last packet of a class left
}

var _ transport.Transport = (*Transport)(nil)

// New checks the options and makes a transport. Nothing is opened before Start.
func New(o Options) (*Transport, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	o.Logger = defaultlog.Or(o.Logger)
	t := &Transport{o: o, life: draw() << 1, clock: clock.NewReal(), wake: make(chan struct{}, 1)}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	var err error
	if t.cert, err = identity.Certificate(o.Key); err != nil {
		return nil, err
	}
	for _, a := range o.Nodes {
		t.nodes = append(t.nodes, t.attachment(a))
	}
	sources := o.Self
	for id := range o.Peers {
		sources = max(sources, id)
	}
	for id, key := range o.Peers {
		if id < 1 || id > group.MaxReplicas || id == o.Self {
			return nil, fmt.Errorf("overlay: there is no peer r%d", id)
		}
		s, err := identity.Shared(o.Key, key, "prime overlay v1", o.ClusterID)
		wrapKey, wrapErr := identity.Shared(o.Key, key, "prime overlay wrap v1", o.ClusterID)
		if err = cmp.Or(err, wrapErr); err != nil {
			return nil, fmt.Errorf("overlay: the public key of r%d is not valid: %w", id, err)
		}
		p := &partner{id: group.ID(id), secret: secret(s), heard: -clock.Instant(silence), told: -clock.Instant(silence)}
		p.wrap, _ = aes.NewCipher(wrapKey[:]) // fails only for a key of another size
		p.queue = schedule.New(schedule.Options{Sources: sources, BudgetBytes: o.BudgetBytes, Timely: o.Contract})
		for i := range p.in {
			p.in[i].seen, p.in[i].wake = antireplay.New(seenFrames), make(chan struct{}, 1)
		}
		t.partners[id] = p
	}
	return t, nil
}

// draw returns an odd number that cannot be guessed.
func draw() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails
	return binary.LittleEndian.Uint64(b[:]) | 1
}

// Start attaches the replica to its nodes, and delivers to h.
func (t *Transport) Start(h transport.Handler) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case t.closed:
		return transport.ErrClosed
	case t.started:
		return errors.New("overlay: started twice")
	}
	t.started, t.handler = true, h
	for _, a := range t.nodes {
		t.wg.Go(a.run)
	}
	for _, p := range t.partners {
		if p == nil {
			continue
		}
		for c := transport.Timely; c <= transport.Bulk; c++ {
			t.wg.Go(func() { t.deliverLoop(p, c) })
		}
	}
	t.wg.Go(t.sendLoop)
	return nil
}

// Close stops everything and waits for it.
func (t *Transport) Close() error {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel()
	t.wg.Wait()
	return nil
}

// Send queues a frame for a peer.
func (t *Transport) Send(to int, f transport.Frame) {
	if to < 1 || to >= len(t.partners) || t.partners[to] == nil {
		return
	}
	p := t.partners[to]
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	valid := f.Class >= transport.Timely && f.Class <= transport.Bulk
	if !valid || len(f.Bytes) == 0 || len(f.Bytes) > t.o.MaxFrame(f.Class) {
		p.dropped++
		return
	}
	v := p.queue.Push(t.clock.Now(), f)
	p.dropped += uint64(v.Dropped)
	if v.Demoted {
		p.demoted++
	}
	t.rouse()
}

// rouse makes the sender look again.
func (t *Transport) rouse() {
	chans.Wake(t.wake)
}

// deliverLoop gives the frames of a peer and class to the handler.
func (t *Transport) deliverLoop(p *partner, c transport.Class) {
	f := &p.in[c-1]
	var batch [][]byte
	for {
		t.mu.Lock()
		clear(batch)
		batch, f.waiting = f.waiting, batch[:0]
		t.mu.Unlock()
		for _, frame := range batch {
			if t.ctx.Err() != nil {
				return
			}
			t.handler(int(p.id), c, frame)
			t.mu.Lock()
			f.held -= len(frame)
			f.frames++
			p.owing += len(frame)
			p.news = p.news || p.owing >= window/16
			if p.owing >= window/4 {
				t.rouse()
			}
			t.mu.Unlock()
		}
		if len(batch) > 0 {
			t.rouse()
			continue
		}
		select {
		case <-f.wake:
		case <-t.ctx.Done():
			return
		}
	}
}

// Peers is the state of every peer.
func (t *Transport) Peers() []transport.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := []transport.Peer{}
	now := t.clock.Now()
	for _, p := range t.partners {
		if p != nil {
			all = append(all, t.state(now, p))
		}
	}
	return all
}

// state is that of one peer. The caller holds mu.
func (t *Transport) state(now clock.Instant, p *partner) transport.Peer {
	s := transport.Peer{
		ID: int(p.id), Address: "overlay", Connected: p.connected(now) && !t.closed,
		Queued: p.queue.Queued(), Refused: p.refused, Demoted: p.demoted, Dropped: p.dropped + p.lost,
		QueueAge: p.queue.Ages(now),
	}
	for i := range p.out {
		o, f := &p.out[i], &p.in[i]
		s.SentByClass[i] = o.bytes
		s.SentBytes += o.bytes
		s.SentCount += o.frames
		s.RecvBytes += f.bytes
		s.RecvCount += f.frames
		s.Dropped += o.gone
		s.Expired += o.gone
	}
	switch {
	case s.Connected:
	case t.closed:
		s.Why = "this transport is closed"
	case !t.attached():
		s.Why = "no node of the overlay can be reached: " + t.nodes[0].why
	case !p.present:
		s.Why = fmt.Sprintf("r%d is attached to no node that can be reached", p.id)
	default:
		s.Why = fmt.Sprintf("r%d does not answer", p.id)
	}
	return s
}

// attached reports whether any node can be used. The caller holds mu.
func (t *Transport) attached() bool {
	return slices.ContainsFunc(t.nodes, func(a *attachment) bool { return a.up })
}

// sendLoop sends what waits, and reports.
func (t *Transport) sendLoop() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		t.mu.Lock()
		now := t.clock.Now()
		next := t.report(now)
		for c := transport.Timely; c <= transport.Bulk; c++ {
			at := t.sentAt[c-1].Add(gather)
			if c != transport.Timely && now < at {
				next = min(next, at)
				continue
			}
			for t.attached() && t.batch(now, c) {
				t.sentAt[c-1] = now
			}
		}
		t.mu.Unlock()
		timer.Reset(max(0, next.Sub(now)))
		select {
		case <-t.wake:
		case <-timer.C:
		case <-t.ctx.Done():
			return
		}
	}
}
