package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vnet"
)

// Every epoch has new connections. The process therefore keeps the addresses of each host name, so that an epoch can
// begin while the name service is down. An outdated address is safe, because every connection checks the peer's key.

const (
	// mostNames limits the names that are kept.
	mostNames = 1024
	// lookupWait is how long a connection attempt waits for a lookup if it can use the previous addresses.
	lookupWait = 500 * time.Millisecond
	// lookupLimit ends a lookup that continues after lookupWait.
	lookupLimit = 30 * time.Second
	// nextAddressAfter is the head start of one of a name's addresses over the next, as in net.Dialer.
	nextAddressAfter = 300 * time.Millisecond
)

// resolved has the result of each name's last successful lookup, for the whole process.
var resolved = struct {
	mu    sync.Mutex
	names map[string]lookupResult
}{names: map[string]lookupResult{}}

type lookupResult struct {
	addrs []netip.Addr
	at    time.Time
}

// Lookup is vnet.LookupNetIP, and keeps the result for Last.
func Lookup(ctx context.Context, network, host string) ([]netip.Addr, error) {
	addrs, err := vnet.LookupNetIP(ctx, network, host)
	if err != nil || len(addrs) == 0 {
		return addrs, err
	}
	resolved.mu.Lock()
	defer resolved.mu.Unlock()
	resolved.names[host] = lookupResult{slices.Clone(addrs), time.Now()}
	if len(resolved.names) > mostNames {
		oldest := host
		for name, r := range resolved.names {
			if r.at.Before(resolved.names[oldest].at) {
				oldest = name
			}
		}
		delete(resolved.names, oldest)
	}
	return addrs, nil
}

// Last returns the addresses that a name had at its last successful Lookup, or nil.
func Last(host string) []netip.Addr {
	resolved.mu.Lock()
	defer resolved.mu.Unlock()
	return slices.Clone(resolved.names[host].addrs)
}

// resolve looks a name up. If that fails or is slow, it returns the previous addresses together with the error. A slow
// lookup continues, so that a later attempt has its result.
func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if Last(host) == nil {
		return Lookup(ctx, "ip", host)
	}
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lookupLimit)
		defer cancel()
		_, err := Lookup(ctx, "ip", host)
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-time.After(lookupWait):
		err = &net.DNSError{Err: "no answer yet", Name: host, IsTimeout: true}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return Last(host), err
}

// byName adds the resolution of host names to a function that dials IP addresses.
func byName(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(to)
		if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
			return dial(ctx, network, to)
		}
		addrs, unresolved := resolve(ctx, host)
		if len(addrs) == 0 {
			if unresolved == nil {
				unresolved = &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
			}
			return nil, &net.OpError{Op: "dial", Net: network, Err: unresolved}
		}
		conn, err := dialAny(ctx, addrs, func(ctx context.Context, a netip.Addr) (net.Conn, error) {
			return dial(ctx, network, net.JoinHostPort(a.Unmap().String(), port))
		})
		if err != nil && unresolved != nil {
			err = fmt.Errorf("%w (the last known address; %s)", err, unresolved.Error())
		}
		return conn, err
	}
}

// dialAny returns the first connection to any of the addresses. Each attempt starts when an earlier one has failed, or
// after nextAddressAfter. If all fail, it prefers a refusal, which shows that the host was reached.
func dialAny(ctx context.Context, addrs []netip.Addr,
	dial func(context.Context, netip.Addr) (net.Conn, error)) (conn net.Conn, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	for pending := 0; pending > 0 || len(addrs) > 0; {
		var next <-chan time.Time
		if len(addrs) > 0 {
			go func(a netip.Addr) {
				c, err := dial(ctx, a)
				results <- result{c, err}
			}(addrs[0])
			addrs, pending, next = addrs[1:], pending+1, time.After(nextAddressAfter)
		}
		select {
		case <-next:
		case r := <-results:
			pending--
			switch {
			case r.err == nil && conn == nil:
				conn, addrs = r.conn, nil
				cancel()
			case r.err == nil:
				_ = r.conn.Close()
			case err == nil || errors.Is(r.err, syscall.ECONNREFUSED):
				err = r.err
			}
		}
	}
	if conn != nil {
		return conn, nil
	}
	return nil, err
}
