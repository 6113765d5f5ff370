package address

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vnet"
)

// Some ways drop large packets and say nothing of it: a tunnel, with a filter before it that swallows the messages. TCP
// connects there, because its first packets are small, and the first large one of a TLS handshake never arrives. So
// after a handshake that stalled, connections to that machine use packets that pass everywhere.

const (
	// smallSegment fits into a packet of 1,100 bytes, as in nested tunnels. It is the default of Linux's tcp_base_mss.
	smallSegment = 1024
	narrowFor    = 10 * time.Minute // before packets of the usual size are tried again
	mostNarrow   = 1024             // machines that are remembered
)

// way is what is known of the way to a machine where a handshake has stalled.
type way struct {
	until time.Time // small packets are used
	sure  bool      // large ones were not acknowledged, though the machine had taken the connection
}

// stalled has the machines where handshakes have stalled, for the whole program: all its connections take the same
// ways.
var stalled = struct {
	mu sync.Mutex
	to map[netip.Addr]way
}{to: map[netip.Addr]way{}}

// Dial opens a TCP connection.
func Dial(ctx context.Context, to string) (net.Conn, error) {
	return redial(ctx, to, byName(dialIP(nil)))
}

func dialIP(from net.Addr) dialFunc {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		return vnet.Dial(ctx, &net.Dialer{LocalAddr: from, Control: fit}, network, to)
	}
}

// fit makes the packets of a connection small if the way to a machine may drop large ones. Those that come back are no
// larger: TCP says at the beginning what it takes.
func fit(_, to string, c syscall.RawConn) error {
	at, err := netip.ParseAddrPort(to)
	if err != nil || !knownNarrow(at.Addr()).until.After(time.Now()) {
		return nil
	}
	_ = c.Control(func(fd uintptr) { limitSegments(int(fd), smallSegment) }) // without it nothing is worse
	return nil
}

func knownNarrow(machine netip.Addr) way {
	stalled.mu.Lock()
	defer stalled.mu.Unlock()
	return stalled.to[machine.Unmap().WithZone("")]
}

// GiveUp closes a connection because ctx has ended before a handshake has. If time was up, the next connections to that
// machine use small packets. Nothing gets lost on the way to this machine itself: a handshake that stalls there has not
// had a processor, and small packets would take more of that.
func GiveUp(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok || remote.IP.IsLoopback() || !errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return
	}
	machine := remote.AddrPort().Addr().Unmap().WithZone("")
	stalled.mu.Lock()
	defer stalled.mu.Unlock()
	was := stalled.to[machine]
	if was.until.IsZero() && len(stalled.to) >= mostNarrow {
		clear(stalled.to)
	}
	stalled.to[machine] = way{until: time.Now().Add(narrowFor), sure: was.sure || unacknowledged(conn)}
}

// Narrow reports whether large packets are known to get lost on the way to the other end of a connection, which
// therefore uses small ones.
func Narrow(conn net.Conn) bool {
	remote, ok := conn.RemoteAddr().(*net.TCPAddr)
	if !ok {
		return false
	}
	w := knownNarrow(remote.AddrPort().Addr())
	return w.sure && w.until.After(time.Now())
}
