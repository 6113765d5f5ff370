package overlay

import (
	"bufio"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/throttle"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/identity"
)

// Limits of what replicas can make a node keep.
const (
	handshakeTime  = 5 * time.Second
	mostHandshakes = 256      // under way at once
	clientBytes    = 16 << 20 // that wait for a replica in a class; a correct one reads all the time
	bulkBytes      = 16 << 20 // of a replica that wait for room on their way
	clientFrames   = 1 << 16  // that wait for a replica in a class, however small
	bulkMessages   = 4096     // of a replica that may be queued, however small: each new one retries all
	writeTime      = 10 * time.Second
)

// client is a replica that is attached.
type client struct {
	id      group.ID
	key     ed25519.PublicKey
	conn    net.Conn
	wake    chan struct{}
	ended   chan struct{}
	once    sync.Once
	mu      sync.Mutex
	waiting [wire.Classes][][]byte // frames for it
	bytes   [wire.Classes]int
	tell    []byte // goes before them

	// Guarded by the node's mu:
	bulk    []relay.Message // wait for room on their way
	held    int             // bytes of those
	busy    bool
	dropped uint64
	told    group.Set // who can be reached, as it has been told
}

func newClient(id group.ID, key ed25519.PublicKey, conn net.Conn) *client {
	return &client{id: id, key: key, conn: conn, wake: make(chan struct{}, 1), ended: make(chan struct{})}
}

// end closes the connection, once.
func (c *client) end() {
	c.once.Do(func() {
		close(c.ended)
		_ = c.conn.Close()
	})
}

// acceptLoop serves replicas until the node is closed.
func (n *Node) acceptLoop() {
	cert, err := identity.Certificate(n.o.Key)
	if err != nil {
		n.log.Error("no replica can attach", slog.String("cause", err.Error()))
		return
	}
	config := identity.Accept(cert, protocol, func(key ed25519.PublicKey) bool { return n.replica(key) != 0 })
	n.acceptProbes(config)
	var strangers lobby
	for {
		raw, err := n.o.Attach.Accept()
		if n.ctx.Err() != nil {
			if err == nil {
				_ = raw.Close()
			}
			return
		}
		if err != nil {
			n.log.Warn("cannot accept replicas", slog.String("cause", err.Error()))
			select {
			case <-time.After(100 * time.Millisecond):
			case <-n.ctx.Done():
			}
			continue
		}
		strangers.enter(raw)
		n.wg.Go(func() {
			conn := tls.Server(raw, config)
			key, err := n.welcome(conn)
			if err == nil && conn.ConnectionState().NegotiatedProtocol == probeProtocol {
				defer strangers.leave(raw)
				n.answerProbe(conn)
				return
			}
			strangers.leave(raw)
			if err != nil {
				if _, foreign := errors.AsType[identity.ForeignKey](err); foreign {
					n.o.Knock()
				}
				n.quiet.Warn("refused a replica", slog.String("cause", throttle.Clip(err.Error())))
				_ = raw.Close()
				return
			}
			n.serve(newClient(n.replica(key), key, conn))
		})
	}
}

// lobby is connections of which nobody knows yet whose they are. The oldest has to go when there are too many:
// who only holds connections open keeps nobody out.
type lobby struct {
	mu    sync.Mutex
	conns []net.Conn
}

func (l *lobby) enter(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.conns) >= mostHandshakes {
		_ = l.conns[0].Close()
		l.conns = slices.Delete(l.conns, 0, 1)
	}
	l.conns = append(l.conns, c)
}

func (l *lobby) leave(c net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns = slices.DeleteFunc(l.conns, func(o net.Conn) bool { return o == c })
}

// replica is whose key it is; 0: nobody's.
func (n *Node) replica(key ed25519.PublicKey) group.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	for id, known := range n.o.Replicas {
		if known.Equal(key) {
			return group.ID(id)
		}
	}
	return 0
}

// Admit says which replicas may attach from now on, and with which keys. Whoever is attached and may not has to go.
func (n *Node) Admit(replicas map[int]ed25519.PublicKey) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.o.Replicas = replicas
	for _, c := range n.clients {
		if !n.admits(c) {
			c.end()
		}
	}
}

// admits reports whether a replica may be attached. The caller holds mu.
func (n *Node) admits(c *client) bool { return n.o.Replicas[int(c.id)].Equal(c.key) }

// welcome learns whose key the other end has.
func (n *Node) welcome(conn *tls.Conn) (ed25519.PublicKey, error) {
	ctx, cancel := context.WithTimeout(n.ctx, handshakeTime)
	defer cancel()
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	key, _ := conn.ConnectionState().PeerCertificates[0].PublicKey.(ed25519.PublicKey)
	return key, nil
}

// serve speaks with a replica until one of the two has enough. A replica that attaches again takes its own
// place.
func (n *Node) serve(c *client) {
	defer context.AfterFunc(n.ctx, c.end)()
	n.with(func(now clock.Instant, r *relay.Relay) {
		if !n.admits(c) { // not any more
			c.end()
			return
		}
		if before := n.clients[c.id]; before != nil {
			before.end()
		}
		n.clients[c.id] = c
		r.Attach(now, n.attached())
		c.told = r.Present(now)
		c.say(appendPresent(nil, c.told))
		c.say(appendTopology(nil, n.topology()))
	})
	n.wg.Go(c.writeLoop)
	err := n.readLoop(c)
	c.end()
	n.with(func(now clock.Instant, r *relay.Relay) {
		if n.clients[c.id] == c {
			delete(n.clients, c.id)
			r.Attach(now, n.attached())
		}
	})
	if n.ctx.Err() == nil {
		n.quiet.Say(slog.LevelInfo, int(c.id), "a replica detached", slog.String("replica", c.id.String()),
			slog.String("cause", err.Error()))
	}
}

// attached are the replicas that are attached. The caller holds mu.
func (n *Node) attached() (all group.Set) {
	for id := range n.clients {
		all = all.With(id)
	}
	return all
}

// readLoop sends on what a replica sends.
func (n *Node) readLoop(c *client) error {
	in := frame.NewReader(bufio.NewReaderSize(c.conn, 64<<10), MaxPacket+tellHeader)
	for {
		kind, body, err := in.Next()
		if err != nil {
			return err
		}
		if kind != tellSend {
			continue // of a later version
		}
		m, err := readSend(c.id, body)
		if err != nil {
			return err
		}
		n.with(func(now clock.Instant, r *relay.Relay) {
			if m.Class == transport.Bulk {
				c.hold(m)
				c.push(now, r)
				return
			}
			r.Send(now, m)
			if !c.busy && r.Crowded(c.id) {
				c.busy = true
				c.say(appendBusy(nil, true))
			}
		})
	}
}

// hold keeps a message that must not be lost until there is room for it. The caller holds the node's mu.
func (c *client) hold(m relay.Message) {
	for c.held+len(m.Bytes) > bulkBytes || len(c.bulk) >= bulkMessages {
		if !c.evict() {
			c.dropped++
			return
		}
	}
	c.bulk = append(c.bulk, m)
	c.held += len(m.Bytes)
}

// evict drops all messages for the destination that takes most of the queue, so that one that acknowledges nothing
// cannot shut the others out. It reports whether there was any. The caller holds the node's mu.
func (c *client) evict() bool {
	var load [group.MaxReplicas + 1]int
	heaviest := group.ID(0)
	for _, m := range c.bulk {
		for id := range m.To.All() {
			if load[id] += len(m.Bytes) + bulkBytes/bulkMessages; load[id] > load[heaviest] {
				heaviest = id
			}
		}
	}
	if heaviest == 0 {
		return false
	}
	c.bulk = slices.DeleteFunc(c.bulk, func(m relay.Message) bool {
		if !m.To.Has(heaviest) {
			return false
		}
		c.held, c.dropped = c.held-len(m.Bytes), c.dropped+1
		return true
	})
	return true
}

// push sends what is held, as far as there is room: whoever is mute holds up nobody else. The caller holds the
// node's mu.
func (c *client) push(now clock.Instant, r *relay.Relay) {
	var stuck group.Set
	for i := range c.bulk {
		m := c.bulk[i]
		m.To = m.To.Minus(stuck)
		stuck = stuck.Union(r.Send(now, m))
		if c.bulk[i].To = c.bulk[i].To.Intersect(stuck); c.bulk[i].To == 0 {
			c.held -= len(m.Bytes)
		}
	}
	c.bulk = slices.DeleteFunc(c.bulk, func(m relay.Message) bool { return m.To == 0 })
}

// refresh tells replicas what has changed. The caller holds mu.
func (n *Node) refresh(now clock.Instant) {
	present := n.relay.Present(now)
	for _, c := range n.clients {
		if len(c.bulk) > 0 {
			c.push(now, n.relay)
		}
		if present != c.told {
			c.told = present
			c.say(appendPresent(nil, present))
		}
		if c.busy && !n.relay.Crowded(c.id) {
			c.busy = false
			c.say(appendBusy(nil, false))
		}
	}
}

// deliver gives a message to replicas. The caller holds mu.
func (n *Node) deliver(d *relay.Delivery) {
	if len(d.Bytes) > MaxPacket {
		return // its source is faulty, and a replica would close its connection to this node
	}
	frame := appendPacket(make([]byte, 0, len(d.Bytes)+tellHeader), d)
	for id := range d.To.All() {
		if c := n.clients[id]; c != nil {
			c.give(d.Class, frame)
		}
	}
}

// give queues a frame for a replica; one that reads too slowly loses it.
func (c *client) give(class transport.Class, frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes[class-1]+len(frame) > clientBytes || len(c.waiting[class-1]) >= clientFrames {
		return
	}
	c.bytes[class-1] += len(frame)
	c.waiting[class-1] = append(c.waiting[class-1], frame)
	c.rouse()
}

// say queues something that the node itself has to say.
func (c *client) say(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tell = append(c.tell, b...)
	c.rouse()
}

func (c *client) rouse() {
	chans.Wake(c.wake)
}

// take appends what should be written now: what is urgent first, and no more than fits a few records.
func (c *client) take(dst []byte) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	dst = append(dst, c.tell...)
	c.tell = c.tell[:0]
	for i := range c.waiting {
		w := c.waiting[i]
		for len(w) > 0 && len(dst) < 64<<10 {
			dst = append(dst, w[0]...)
			c.bytes[i] -= len(w[0])
			w[0], w = nil, w[1:]
		}
		c.waiting[i] = w
	}
	return dst
}

// gathers is how long what is not urgent waits after the last write to a replica, so that one system call
// has more of it at both ends: most messages come from all replicas at about the same time.
const gathers = 4 * time.Millisecond

// urgent reports whether something waits that must not wait for more.
func (c *client) urgent() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.tell) > 0 || len(c.waiting[transport.Timely-1]) > 0 || c.bytes[transport.Bounded-1] > writeAt
}

// writeAt is how many bytes are worth a system call of their own.
const writeAt = 16 << 10

func (c *client) writeLoop() {
	var b []byte
	var last time.Time
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		if wait := gathers - time.Since(last); wait > 0 && !c.urgent() {
			timer.Reset(wait)
			select {
			case <-c.wake:
				continue
			case <-timer.C:
			case <-c.ended:
				return
			}
		}
		if b = c.take(b[:0]); len(b) == 0 {
			select {
			case <-c.wake:
				continue
			case <-c.ended:
				return
			}
		}
		last = time.Now()
		if c.conn.SetWriteDeadline(time.Now().Add(writeTime)) != nil {
			return
		}
		if _, err := c.conn.Write(b); err != nil {
			c.end()
			return
		}
	}
}
