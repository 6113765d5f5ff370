package address

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestSmallPackets: after a handshake that stalled, connections to that machine use packets that pass everywhere.
// Nobody claims that the way is to blame if what was sent had arrived, and one that was given up for other reasons says
// nothing.
func TestSmallPackets(t *testing.T) {
	dial := dialTo(t, ownAddress(t))
	usual := segment(t, dial())
	if usual <= smallSegment {
		t.Skipf("this machine's own packets have %d bytes", usual)
	}
	left, cancel := context.WithCancel(t.Context())
	cancel()
	GiveUp(left, dial())
	if got := segment(t, dial()); got != usual {
		t.Errorf("segments of %d bytes after a connection that nobody wanted, want %d", got, usual)
	}
	late, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	GiveUp(late, dial())
	const most = 1100 - 40 - 32 // the documented MTU, less the headers of IPv6 and TCP
	conn := dial()
	if got := segment(t, conn); got > most {
		t.Errorf("segments of %d bytes after a handshake that stalled, want %d at most", got, most)
	}
	if Narrow(conn) {
		t.Error("the way is blamed")
	}
}

// TestStarvedMachine: connections within this machine stay as they are, however long a handshake takes there.
func TestStarvedMachine(t *testing.T) {
	dial := dialTo(t, "127.0.0.1")
	usual := segment(t, dial())
	late, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	GiveUp(late, dial())
	if got := segment(t, dial()); got != usual || usual <= smallSegment {
		t.Errorf("segments of %d bytes, want %d", got, usual)
	}
}

// ownAddress is one of this machine at which others could reach it.
func ownAddress(t *testing.T) string {
	t.Helper()
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && n.IP.IsGlobalUnicast() {
			return n.IP.String()
		}
	}
	t.Skip("this machine has no address but those of its own")
	return ""
}

// dialTo connects to a listener of this test at an address of this machine.
func dialTo(t *testing.T, host string) func() net.Conn {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return func() net.Conn {
		t.Helper()
		conn, err := Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
}

// segment is how much a connection puts into a packet.
func segment(t *testing.T, conn net.Conn) (bytes int) {
	t.Helper()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	err = raw.Control(func(fd uintptr) { bytes, _ = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG) })
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}
