package address

import (
	"context"
	"errors"
	"net"
	"net/netip"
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

// Connect opens a TCP connection from the first of these addresses that the system has and that leads there; else from
// where the system likes.
func (s *Source) Connect(ctx context.Context, to string) (net.Conn, error) {
	for _, from := range s.Addresses(ctx) {
		raw, err := redial(ctx, to, dialer(&net.TCPAddr{IP: from.AsSlice(), Zone: from.Zone()}))
		if err == nil || errors.Is(err, syscall.ECONNREFUSED) || ctx.Err() != nil {
			return raw, err
		}
	}
	return Dial(ctx, to)
}
