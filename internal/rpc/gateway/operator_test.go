package gateway_test

import (
	"crypto/ed25519"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
)

// offer makes a TLS connection that offers these protocols.
func offer(t *testing.T, r *gatewaytest.Replica, name string, protocols ...string) (*tls.Conn, error) {
	t.Helper()
	cert, err := clientwire.Certificate(gatewaytest.Key(name))
	if err != nil {
		t.Fatal(err)
	}
	cfg := clientwire.ClientTLS(cert, r.Key.Public().(ed25519.PublicKey))
	cfg.NextProtos = protocols
	raw, err := vnet.Dial(t.Context(), nil, "tcp", r.Address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	_ = raw.SetDeadline(time.Now().Add(30 * time.Second))
	conn := tls.Client(raw, cfg)
	return conn, conn.Handshake()
}

// TestOperators: who offers the protocol of operators gets to them, and clients of all sorts to the replica.
func TestOperators(t *testing.T) { vtime.Test(t, testOperators) }

func testOperators(t *testing.T) {
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.Operator = func(conn net.Conn) { _, _ = io.Copy(conn, conn) }
	})
	conn, err := offer(t, c.Replicas[0], "alice", clientwire.OperatorALPN)
	if err != nil {
		t.Fatal(err)
	}
	said := make([]byte, 64<<10) // more than a stranger may send
	go func() { _, _ = conn.Write(said) }()
	if n, err := io.ReadFull(conn, said); err != nil {
		t.Errorf("%d bytes came back: %v", n, err)
	}
	for _, protocols := range [][]string{nil, {clientwire.ALPN}, {clientwire.ALPN, "another"}} {
		conn, err := offer(t, c.Replicas[0], "alice", protocols...)
		if err != nil {
			t.Fatalf("%v: %v", protocols, err)
		}
		p := &peer{t: t, conn: conn}
		p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
		var head [clientwire.HeaderSize]byte
		if _, err = io.ReadFull(conn, head[:]); err != nil {
			t.Fatalf("%v: %v", protocols, err)
		}
		if kind, _, err := clientwire.ParseHeader(head[:], 1<<10); kind != clientwire.KindWelcome {
			t.Errorf("%v: a frame of kind %d, %v", protocols, kind, err)
		}
	}
}

// TestNoOperators: without Config.Operator the protocol is refused, as release 1 does.
func TestNoOperators(t *testing.T) { vtime.Test(t, testNoOperators) }

func testNoOperators(t *testing.T) {
	c := gatewaytest.New(t, one(), nil)
	if _, err := offer(t, c.Replicas[0], "alice", clientwire.OperatorALPN); err == nil {
		t.Error("the handshake succeeded")
	}
}

// TestTooManyOperators: there are only so many connections of operators, and they take no place of a client.
func TestTooManyOperators(t *testing.T) { vtime.Test(t, testTooManyOperators) }

func testTooManyOperators(t *testing.T) {
	var mu sync.Mutex
	now, ended := 0, 0
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.Conns = 1
		cfg.Operator = func(conn net.Conn) {
			mu.Lock()
			now++
			mu.Unlock()
			_, _ = io.Copy(io.Discard, conn)
			mu.Lock()
			now--
			ended++
			mu.Unlock()
		}
	})
	const beyond = 6
	for i := range gateway.MostAsking + beyond {
		if _, err := offer(t, c.Replicas[0], fmt.Sprint("stranger", i), clientwire.OperatorALPN); err != nil {
			t.Fatal(err)
		}
	}
	wait.Until(t, "the oldest have given way", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return now == gateway.MostAsking && ended == beyond
	})
	p := enter(t, c, "alice", false)
	p.submit(1, "x")
	if r := p.reply(); string(r.Result) != "ok:x" {
		t.Errorf("%+v", r)
	}
	c.Replicas[0].Close()
	if now != 0 || ended != gateway.MostAsking+beyond {
		t.Errorf("%d are left after Close", now)
	}
}

// TestLookupsWithoutSession: after a change, clients search before they have a session at every replica.
func TestLookupsWithoutSession(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
			cfg.Admit = func(wire.ClientID) bool { return true }
			cfg.Operator = func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) }
		})
		for i := range gateway.MostAsking + 1 {
			if _, err := offer(t, c.Replicas[0], fmt.Sprint("client", i), clientwire.OperatorALPN); err != nil {
				t.Fatal(err)
			}
		}
		vtime.Elapse(time.Millisecond)
		for _, limit := range c.Replicas[0].Connections() {
			if limit.Refused > 0 {
				t.Errorf("a lookup was evicted: %+v", limit)
			}
		}
	})
}

// TestOperatorsAreAnsweredWhileItMoves: who asks where the replica is hears that until the next epoch has begun there.
func TestOperatorsAreAnsweredWhileItMoves(t *testing.T) {
	vtime.Test(t, testOperatorsAreAnsweredWhileItMoves)
}

func testOperatorsAreAnsweredWhileItMoves(t *testing.T) {
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.Operator = func(conn net.Conn) { _, _ = io.Copy(conn, conn) }
	})
	conn, err := offer(t, c.Replicas[0], "alice", clientwire.OperatorALPN)
	if err != nil {
		t.Fatal(err)
	}
	ask := func() error {
		if _, err := conn.Write([]byte("where?")); err != nil {
			return err
		}
		_, err := io.ReadFull(conn, make([]byte, 6))
		return err
	}
	if err := c.Replicas[0].Move(); err != nil {
		t.Fatal(err)
	}
	if err := ask(); err != nil {
		t.Errorf("nobody answers: %v", err)
	}
	if err := c.Replicas[0].Close(); err != nil {
		t.Fatal(err)
	}
	if ask() == nil {
		t.Error("it answers after its end")
	}
}
