package address

import (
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

// Listen opens a TCP listener. If its host name does not resolve, it uses the name's last known address.
func Listen(at string) (net.Listener, error) {
	l, err := vnet.Listen("tcp", at)
	host, port, _ := net.SplitHostPort(at)
	last := Last(host)
	if _, unresolved := errors.AsType[*net.DNSError](err); !unresolved || len(last) == 0 {
		return l, err
	}
	chosen := max(0, slices.IndexFunc(last, func(a netip.Addr) bool { return a.Unmap().Is4() })) // as in net.Listen
	return vnet.Listen("tcp", net.JoinHostPort(last[chosen].Unmap().String(), port))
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
