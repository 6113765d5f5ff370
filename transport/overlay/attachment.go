package overlay

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/transport/internal/identity"
)

// Times of attaching to a node.
const (
	dialLeast = 20 * time.Millisecond
	dialMost  = 2 * time.Second
)

// nodeBytes is how much may wait for a node; a correct one reads all the time.
const nodeBytes = 16 << 20

// attachment is a connection to a node, or the attempt to have one.
type attachment struct {
	Attachment
	transport *Transport
	ctx       context.Context // ends when the replica does not use the node any more
	cancel    context.CancelFunc
	wake      chan struct{}

	// Guarded by the transport's mu:
	up      bool
	busy    bool
	why     string
	present group.Set
	out     []byte
}

// attachment is one that has not begun.
func (t *Transport) attachment(node Attachment) *attachment {
	a := &attachment{Attachment: node, transport: t, wake: make(chan struct{}, 1)}
	a.ctx, a.cancel = context.WithCancel(t.ctx)
	return a
}

// use attaches the replica to these nodes, and to no others.
func (t *Transport) use(nodes []Attachment) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	var all []*attachment
	for _, node := range nodes {
		i := slices.IndexFunc(t.nodes, func(a *attachment) bool { return a.same(node) })
		if i >= 0 {
			all = append(all, t.nodes[i])
			continue
		}
		a := t.attachment(node)
		all = append(all, a)
		t.wg.Go(a.run)
	}
	for _, a := range t.nodes {
		if !slices.Contains(all, a) {
			a.cancel()
		}
	}
	t.nodes = all
}

func (a *Attachment) same(b Attachment) bool {
	return a.Network == b.Network && a.Address == b.Address && a.Node.Equal(b.Node)
}

// run keeps the replica attached as long as it uses the node.
func (a *attachment) run() {
	t := a.transport
	pause := dialLeast
	for a.ctx.Err() == nil {
		began := time.Now()
		err := a.attach()
		if time.Since(began) > dialMost {
			pause = dialLeast
		}
		t.mu.Lock()
		if a.why != err.Error() && a.ctx.Err() == nil {
			t.o.Logger.Warn("not attached to a node of the overlay network", slog.String("address", a.Address),
				slog.String("cause", err.Error()))
		}
		a.up, a.busy, a.why, a.out = false, false, err.Error(), nil
		a.see(0)
		t.mu.Unlock()
		select {
		case <-time.After(pause):
		case <-a.ctx.Done():
		}
		pause = min(2*pause, dialMost)
	}
}

func (a Attachment) dial(ctx context.Context) (net.Conn, error) {
	if a.Network == "tcp" {
		return address.Dial(ctx, a.Address)
	}
	return vnet.Dial(ctx, nil, a.Network, a.Address)
}

// attach connects and speaks with the node until that fails.
func (a *attachment) attach() error {
	ctx, cancel := context.WithTimeout(a.ctx, handshakeTime)
	defer cancel()
	raw, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer raw.Close()
	defer context.AfterFunc(a.ctx, func() { _ = raw.Close() })()
	conn := tls.Client(raw, identity.Dial(a.transport.cert, a.Node, protocol))
	if err := conn.HandshakeContext(ctx); err != nil {
		return err
	}
	done := make(chan struct{})
	gone := make(chan struct{})
	go func() {
		defer close(gone)
		a.writeLoop(conn, done)
		_ = raw.Close()
	}()
	err = a.readLoop(conn)
	close(done)
	<-gone
	return err
}

// readLoop takes what the node says. The first thing is who is present: then the replica is attached.
func (a *attachment) readLoop(conn net.Conn) error {
	t := a.transport
	in := frame.NewReader(bufio.NewReaderSize(conn, 64<<10), MaxPacket+tellHeader)
	renew := t.o.Renew
	for {
		kind, body, err := in.Next()
		if err != nil {
			return err
		}
		c := frame.Read(body)
		switch kind {
		case tellPresent:
			t.mu.Lock()
			a.up = true
			a.see(group.Set(c.U64()))
			t.mu.Unlock()
			t.rouse()
		case tellBusy:
			t.mu.Lock()
			a.busy = c.U8() == 1
			t.mu.Unlock()
			t.rouse()
		case tellPacket:
			from, _ := group.ID(c.U8()), c.U8()
			t.receive(t.clock.Now(), from, c.Rest())
		case tellTopology:
			if renew == nil {
				break // it has said that: who says it again and again only keeps the replica busy
			}
			if nodes := renew(c.Rest()); nodes != nil {
				t.use(nodes)
			}
			renew = nil
		}
		if c.Short() {
			return errors.New("the node sent a malformed message")
		}
	}
}

// see takes who can be reached by this node. The caller holds the transport's mu.
func (a *attachment) see(present group.Set) {
	a.present = present
	all := group.Set(0)
	for _, other := range a.transport.nodes {
		all = all.Union(other.present)
	}
	for _, p := range a.transport.partners {
		if p != nil && p.present != all.Has(p.id) {
			p.present, p.news = all.Has(p.id), true
			p.heard = -clock.Instant(silence) // it may have started anew
		}
	}
}

// send queues something for the node; one that reads too slowly loses it. The caller holds the transport's mu.
func (a *attachment) send(b []byte) {
	if len(a.out)+len(b) > nodeBytes {
		return
	}
	a.out = append(a.out, b...)
	chans.Wake(a.wake)
}

func (a *attachment) writeLoop(conn net.Conn, done <-chan struct{}) {
	var b []byte
	for {
		a.transport.mu.Lock()
		b, a.out = a.out, b[:0]
		a.transport.mu.Unlock()
		if len(b) == 0 {
			select {
			case <-a.wake:
				continue
			case <-done:
				return
			}
		}
		if conn.SetWriteDeadline(time.Now().Add(writeTime)) != nil {
			return
		}
		if _, err := conn.Write(b); err != nil {
			return
		}
	}
}
