package address

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vnet"
)

// maxBound limits the addresses of one host name at which a listener is opened. Each takes file descriptors.
const maxBound = 8

// Listen is [ListenAll] as one listener.
func Listen(at string) (net.Listener, error) {
	all, err := ListenAll(at, vnet.Listen)
	if err != nil {
		return nil, err
	}
	return Join(all), nil
}

// ListenAll opens a TCP listener at each address of a host name that this machine has, because callers may choose any
// of them. net.Listen would open only one. If the name does not resolve, it uses the last known addresses.
//
// The first listener has a loopback address only if all have one.
func ListenAll(at string, listen func(network, at string) (net.Listener, error)) (all []net.Listener, err error) {
	candidates, port, err := listenHosts(at)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	var absent error
	for _, host := range candidates {
		l, err := listen("tcp", net.JoinHostPort(host, port))
		switch {
		case err == nil:
			all = append(all, l)
			_, port, _ = net.SplitHostPort(l.Addr().String()) // port 0 means the same free port at all addresses
		case errors.Is(err, syscall.EADDRNOTAVAIL), errors.Is(err, syscall.EAFNOSUPPORT):
			absent = cmp.Or(absent, err)
		default:
			return nil, errors.Join(err, CloseAll(all))
		}
		if len(all) == maxBound {
			break
		}
	}
	if len(all) == 0 {
		return nil, absent
	}
	return all, nil
}

// listenHosts returns at least one host to listen on: loopback addresses last, and otherwise IPv4 before IPv6.
func listenHosts(at string) (hosts []string, port string, err error) {
	host, port, err := net.SplitHostPort(at)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return []string{host}, port, err
	}
	addrs, err := Lookup(context.Background(), "ip", host)
	if len(addrs) == 0 {
		addrs = Last(host)
	}
	for _, loopback := range []bool{false, true} {
		for _, v4 := range []bool{true, false} {
			for _, a := range addrs {
				a = a.Unmap()
				bindable := a.Is4() || a.Zone() != "" || !a.IsLinkLocalUnicast()
				if bindable && a.IsLoopback() == loopback && a.Is4() == v4 && !slices.Contains(hosts, a.String()) {
					hosts = append(hosts, a.String())
				}
			}
		}
	}
	if len(hosts) == 0 {
		return nil, "", cmp.Or[error](err, &net.DNSError{Err: "no usable address", Name: host, IsNotFound: true})
	}
	return hosts, port, nil
}

// ListenRemedy returns the remedy for an error of Listen.
func ListenRemedy(err error) string {
	if _, unresolved := errors.AsType[*net.DNSError](err); unresolved {
		return "make the host name resolve"
	}
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return "assign the address to this machine"
	}
	return "stop the process that uses the address"
}

// checkTime limits the lookups of CheckListener. The names of this machine resolve without a server.
const checkTime = time.Second

// CheckListener returns an error if a host name has bound a listener to a loopback address, although a peer resolves to
// another machine. Debian and Ubuntu resolve a machine's own name to 127.0.1.1. Listening on all interfaces instead
// would open the port to networks that the operator has not chosen.
func CheckListener(ctx context.Context, configured string, bound net.Addr, peers []string) error {
	if configured == "" || Loopback(configured) || !Loopback(bound.String()) || Check(configured) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	for _, peer := range peers {
		host, _, _ := net.SplitHostPort(peer)
		found, err := vnet.LookupNetIP(ctx, "ip", host)
		if err == nil && !slices.ContainsFunc(found, netip.Addr.IsLoopback) {
			return fmt.Errorf("other machines cannot connect to %s: this machine resolves it to the loopback address %s",
				configured, bound)
		}
	}
	return nil
}
