package address

import (
	"context"
	"net"
	"net/netip"
	"time"
)

// redialAfter is how long a connection attempt to a host name may go unanswered before the name is resolved again.
const redialAfter = 2 * time.Second

// dialFunc is net.Dialer.DialContext.
type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// redial opens a TCP connection. A host name may still resolve to the former address of a replica that has moved, where
// packets are dropped without an answer. So while the first attempt is pending, a second one resolves the name again,
// and is replaced every redialAfter. The first attempt continues, because the network or the resolver may only be slow.
func redial(ctx context.Context, to string, dial dialFunc) (net.Conn, error) {
	if _, err := netip.ParseAddrPort(to); err == nil {
		return dial(ctx, "tcp", to)
	}
	first, stopFirst := context.WithCancel(ctx)
	defer stopFirst()
	second := make(chan net.Conn, 1)
	go func() {
		defer close(second)
		if conn := dialAgain(first, to, dial); conn != nil {
			second <- conn
			stopFirst()
		}
	}()
	conn, err := dial(first, "tcp", to)
	stopFirst()
	other := <-second
	if other == nil {
		return conn, err
	}
	if err == nil {
		_ = conn.Close()
	}
	return other, nil
}

// dialAgain starts an attempt every redialAfter, until one succeeds. It returns nil if ctx ends first.
func dialAgain(ctx context.Context, to string, dial dialFunc) net.Conn {
	tick := time.NewTicker(redialAfter)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		attempt, cancel := context.WithTimeout(ctx, redialAfter)
		conn, err := dial(attempt, "tcp", to)
		cancel()
		if err == nil {
			return conn
		}
	}
}
