package nonblock

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"

	"golang.org/x/net/nettest"
)

// pair returns both ends of a local connection.
func pair(network string) (a, b net.Conn, err error) {
	l, err := nettest.NewLocalListener(network)
	if err != nil {
		return nil, nil, err
	}
	defer l.Close()
	if a, err = net.Dial(network, l.Addr().String()); err != nil {
		return nil, nil, err
	}
	b, err = l.Accept()
	return a, b, err
}

// A wrapped connection passes Go's conformance tests for net.Conn: large transfers, deadlines and concurrent calls.
func TestConformance(t *testing.T) {
	for _, network := range []string{"tcp", "unix"} {
		t.Run(network, func(t *testing.T) {
			nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
				a, b, err := pair(network)
				return Wrap(a), Wrap(b), func() { _, _ = a.Close(), b.Close() }, err
			})
		})
	}
}

// Callers can tell the end of the stream, a closed peer and a closed connection apart, as with package net.
func TestErrors(t *testing.T) {
	a, b, err := pair("unix")
	if err != nil {
		t.Fatal(err)
	}
	conn, one := Wrap(a), make([]byte, 1)
	b.Close()
	if n, err := conn.Read(one); n != 0 || err != io.EOF {
		t.Errorf("reading from a closed peer returns %d, %v", n, err)
	}
	_, want := a.Write(one)
	if n, err := conn.Write(one); n != 0 || !errors.Is(err, syscall.EPIPE) || err.Error() != want.Error() {
		t.Errorf("writing to a closed peer returns %d, %v; want %v", n, err, want)
	}
	if _, err := conn.Write(nil); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("an empty write to a closed peer returns %v", err)
	}
	conn.Close()
	_, want = a.Read(one)
	if _, err := conn.Read(one); !errors.Is(err, net.ErrClosed) || err.Error() != want.Error() {
		t.Errorf("reading after Close returns %v, want %v", err, want)
	}
}

// An HTTP server ends its side of the stream before it closes a connection with an unread request.
func TestCloseWrite(t *testing.T) {
	a, b, err := pair("tcp")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	defer b.Close()
	if err := Wrap(a).(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the peer reads %v", err)
	}
}

func TestCallsDoNotAllocate(t *testing.T) {
	a, b, err := pair("unix")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	defer b.Close()
	from, to, one := Wrap(a), Wrap(b), make([]byte, 1)
	allocations := testing.AllocsPerRun(100, func() {
		if _, err := from.Write(one); err != nil {
			t.Fatal(err)
		}
		if _, err := to.Read(one); err != nil {
			t.Fatal(err)
		}
	})
	if allocations != 0 {
		t.Errorf("a write and a read allocate %v times", allocations)
	}
}
