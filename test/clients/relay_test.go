package clients

import (
	"crypto/ed25519"
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/vnet"
)

// relay stands before the client port of a replica, on the same host and with its key. It lets a test see, delay, drop
// and forge the frames of one client.
type relay struct {
	id     int
	handle func(*relayed, frame) // is called for each frame after Welcome, in both directions
	lag    atomic.Int64          // delays each read from the client, including those of the handshake
}

// relayed is one connection through a relay.
type relayed struct {
	id              int
	client, replica *tls.Conn
}

// frame is a whole frame of the client protocol.
type frame struct {
	kind      clientwire.Kind
	bytes     []byte
	toReplica bool
}

func (f frame) body() []byte { return f.bytes[clientwire.HeaderSize:] }

func (f frame) isUpdate() bool {
	return f.kind == clientwire.KindSubmit || f.kind == clientwire.KindBatch
}

func (f frame) isLargeResult() bool {
	return f.kind == clientwire.KindResult && len(f.bytes) >= clientwire.LargeResult
}

func (r *relay) address() string { return machine.Host(r.id) + ":7102" }

// start accepts connections until the test ends.
func (r *relay) start(t *testing.T, target string, replicaKey, clientKey ed25519.PrivateKey) {
	listener, err := vnet.Listen("tcp", r.address())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	asReplica, _ := clientwire.Certificate(replicaKey) // it fails only for other kinds of keys
	asClient, _ := clientwire.Certificate(clientKey)
	front := clientwire.ServerTLS(asReplica)
	back := clientwire.ClientTLS(asClient, replicaKey.Public().(ed25519.PublicKey))
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(machine.Host(r.id))}}
	front.NextProtos, back.NextProtos = []string{clientwire.EpochALPN}, []string{clientwire.EpochALPN}
	go func() {
		for outer, err := listener.Accept(); err == nil; outer, err = listener.Accept() {
			inner, err := vnet.Dial(t.Context(), dialer, "tcp", target)
			if err != nil {
				_ = outer.Close()
				continue
			}
			c := &relayed{r.id, tls.Server(lagging{outer, &r.lag}, front), tls.Client(inner, back)}
			go r.serve(c)
		}
	}()
}

func (r *relay) serve(c *relayed) {
	defer c.close()
	if c.client.Handshake() == nil && c.replica.Handshake() == nil {
		go r.read(c, c.replica)
		r.read(c, c.client)
	}
}

func (r *relay) read(c *relayed, from *tls.Conn) {
	defer c.close()
	for header, greeted := make([]byte, clientwire.HeaderSize), false; ; greeted = true {
		if _, err := io.ReadFull(from, header); err != nil {
			return
		}
		kind, size, invalid := clientwire.ParseHeader(header, clientwire.MaxResultFrame)
		f := frame{kind, slices.Concat(header, make([]byte, size)), from == c.client}
		if _, err := io.ReadFull(from, f.body()); err != nil || invalid != nil {
			return
		}
		if greeted {
			r.handle(c, f)
		} else {
			c.pass(f)
		}
	}
}

// pass forwards a frame. The readers notice a broken connection.
func (c *relayed) pass(f frame) {
	to := c.client
	if f.toReplica {
		to = c.replica
	}
	_, _ = to.Write(f.bytes)
}

// passAfter forwards a frame later. Other frames overtake it.
func (c *relayed) passAfter(delay time.Duration, f frame) {
	time.AfterFunc(delay, func() { c.pass(f) })
}

func (c *relayed) close() {
	_ = c.client.NetConn().Close()
	_ = c.replica.NetConn().Close()
}

type lagging struct {
	net.Conn
	lag *atomic.Int64
}

func (l lagging) Read(b []byte) (int, error) {
	n, err := l.Conn.Read(b)
	if lag := l.lag.Load(); lag > 0 {
		<-time.After(time.Duration(lag))
	}
	return n, err
}
