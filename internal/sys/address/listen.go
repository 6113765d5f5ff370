package address

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/primebft/prime/internal/sys/vnet"
)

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
