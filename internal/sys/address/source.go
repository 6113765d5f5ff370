package address

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"time"
)

// Source is how a replica's peers know the machine from which it connects. A machine may have several addresses, and
// peers take connections from no other than the one that they know.
type Source struct {
	Host     string        // by which peers know it; "": not said
	Listens  netip.Addr    // where it listens; the zero Addr: not said
	Patience time.Duration // for finding out the addresses of Host: it may do without
	// Lookup is for tests; nil: the system's.
	Lookup func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Addresses are those to connect from, the best first: those by which peers know the machine, then that at which it
// listens.
func (s *Source) Addresses(ctx context.Context) []netip.Addr {
	known, err := netip.ParseAddr(s.Host)
	all := []netip.Addr{known}
	if err != nil && s.Host != "" {
		ctx, cancel := context.WithTimeout(ctx, s.Patience) // leave time to connect
		defer cancel()
		lookup := s.Lookup
		if lookup == nil {
			lookup = Lookup
		}
		if all, _ = lookup(ctx, "ip", s.Host); len(all) == 0 {
			all = Last(s.Host)
		}
	}
	var usable []netip.Addr
	for _, a := range all {
		// Many systems resolve the name of their own machine to a loopback address, which no other machine can see.
		if a = a.Unmap(); a.IsValid() && !a.IsUnspecified() && (err == nil || !a.IsLoopback()) {
			usable = append(usable, a)
		}
	}
	if at := s.Listens.Unmap(); at.IsValid() && !at.IsUnspecified() {
		usable = append(usable, at)
	}
	return usable
}

// errNoSource is the result for a destination whose IP version none of a source's addresses has.
var errNoSource = errors.New("no local address of the same IP version")

// Connect opens a TCP connection to any address of a host, from the first of Addresses that leads there. If none does,
// the system chooses the local address.
func (s *Source) Connect(ctx context.Context, to string) (net.Conn, error) {
	sources := s.Addresses(ctx)
	if len(sources) == 0 {
		return Dial(ctx, to)
	}
	var skipped atomic.Bool // the refusal of one address says nothing about those that were not tried
	raw, err := redial(ctx, to, byName(func(ctx context.Context, network, to string) (net.Conn, error) {
		raw, err := dialFrom(ctx, sources, network, to)
		if err == errNoSource {
			skipped.Store(true)
		}
		return raw, err
	}))
	if err == nil || ctx.Err() != nil || errors.Is(err, syscall.ECONNREFUSED) && !skipped.Load() {
		return raw, err
	}
	return Dial(ctx, to)
}

// Check returns an error if the machine has an address of Host, and cannot connect to a destination from any of them.
// Connect would then use another address, which peers do not admit.
func (s *Source) Check(ctx context.Context, to string) error {
	known := *s
	known.Listens = netip.Addr{}
	sources := slices.DeleteFunc(known.Addresses(ctx), func(a netip.Addr) bool {
		l, err := Listen(netip.AddrPortFrom(a, 0).String())
		return err != nil || l.Close() != nil
	})
	if len(sources) == 0 { // a NAT translates it
		return nil
	}
	raw, err := redial(ctx, to, byName(func(ctx context.Context, network, to string) (net.Conn, error) {
		return dialFrom(ctx, sources, network, to)
	}))
	if err != nil {
		return fmt.Errorf("from %s: %w", s.Host, err)
	}
	return raw.Close()
}

// dialFrom dials an IP address from each source of its IP version in turn, until one reaches it.
func dialFrom(ctx context.Context, sources []netip.Addr, network, to string) (raw net.Conn, err error) {
	remote, _ := netip.ParseAddrPort(to)
	err = errNoSource
	for _, from := range sources {
		if from.Is4() != remote.Addr().Unmap().Is4() {
			continue
		}
		raw, err = dialIP(&net.TCPAddr{IP: from.AsSlice(), Zone: from.Zone()})(ctx, network, to)
		if err == nil || ctx.Err() != nil || errors.Is(err, syscall.ECONNREFUSED) {
			break
		}
	}
	return raw, err
}
