package hosts

import (
	"bytes"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"
)

// TestRouter: an honest router changes nothing, and a hostile one forges what receivers take for genuine.
func TestRouter(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	n := connect(t)
	ab := n.ab
	text := bytes.Repeat([]byte("0123456789abcdef"), 60)

	from, to := n.pair(t)
	if got := exchange(t, from, to, text); !bytes.Equal(got, text) {
		t.Errorf("an honest router made %q of a datagram", got)
	}
	ab.become(t, conduct{change: 1})
	if got := exchange(t, from, to, text); bytes.Equal(got, text) || len(got) != len(text) {
		t.Errorf("the datagram is the same, or has another size: %q", got)
	}
	ab.become(t, conduct{repeat: 1})
	for before := ab.forged().repeated; ab.forged().repeated < before+10; {
		exchange(t, from, to, text)
	}

	ab.become(t, honest)
	near, far := n.connection(t)
	if _, err := near.Write(text); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(far, make([]byte, len(text))); err != nil {
		t.Fatal(err)
	}
	ab.become(t, conduct{reset: 1})
	if _, err := near.Write(text); err != nil {
		t.Fatal(err)
	}
	for _, end := range []net.Conn{near, far} {
		if _, err := io.ReadAll(end); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("a connection goes on that the router has ended: %v", err)
		}
	}
	t.Logf("%+v", ab.forged())
}

// pair is two sockets for datagrams, at a1 and b1.
func (n *internet) pair(t *testing.T) (from, to *net.UDPConn) {
	t.Helper()
	err := errors.Join(
		n.hosts[1].in(func() (err error) {
			to, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 7000})
			return err
		}),
		n.hosts[0].in(func() (err error) {
			from, err = net.DialUDP("udp4", nil, &net.UDPAddr{IP: net.ParseIP(machines[1].address), Port: 7000})
			return err
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = from.Close(), to.Close() })
	return from, to
}

// exchange sends a datagram, and returns what arrives.
func exchange(t *testing.T, from, to *net.UDPConn, text []byte) []byte {
	t.Helper()
	if _, err := from.Write(text); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 2*len(text))
	_ = to.SetReadDeadline(time.Now().Add(patience))
	size, err := to.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return b[:size]
}

// connection is one over TCP, between a1 and b1.
func (n *internet) connection(t *testing.T) (near, far net.Conn) {
	t.Helper()
	var l net.Listener
	err := n.hosts[1].in(func() (err error) {
		l, err = net.Listen("tcp4", ":7000")
		return err
	})
	if err == nil {
		defer l.Close()
		err = n.hosts[0].in(func() (err error) {
			near, err = net.Dial("tcp4", net.JoinHostPort(machines[1].address, "7000"))
			return err
		})
	}
	if err == nil {
		far, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = near.Close(), far.Close() })
	for _, end := range []net.Conn{near, far} {
		_ = end.SetDeadline(time.Now().Add(patience))
	}
	return near, far
}
