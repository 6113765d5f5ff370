package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/transport"
)

// dualStack resolves rN.test to an IPv6 and an IPv4 address, and drops the connection attempts to some addresses.
type dualStack struct {
	*memnet.Network
	dropped netip.Prefix
}

func (n dualStack) LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	id, ok := strings.CutSuffix(host[1:], ".test")
	if !ok {
		return n.Network.LookupNetIP(ctx, network, host)
	}
	return []netip.Addr{netip.MustParseAddr("2001:db8::" + id), netip.MustParseAddr("192.0.2." + id)}, nil
}

func (n dualStack) Dial(ctx context.Context, from net.Addr, network, address string) (vnet.Stream, error) {
	to, _ := netip.ParseAddrPort(address)
	if local, ok := from.(*net.TCPAddr); ok && local.AddrPort().Addr().Is4() != to.Addr().Is4() {
		return nil, syscall.EAFNOSUPPORT
	}
	if n.dropped.Contains(to.Addr()) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return n.Network.Dial(ctx, from, network, address)
}

// Replicas whose names have addresses of both IP versions serve a client and use datagrams, whichever version works.
//
//make:test-long
//make:test-virtual both
func TestDualStackNames(t *testing.T) {
	skipIfShort(t)
	for name, dropped := range map[string]string{"both": "::/128", "IPv6": "192.0.2.0/24", "IPv4": "2001:db8::/32"} {
		t.Run(name, func(t *testing.T) {
			network := dualStack{vtime.NewNetwork(), netip.MustParsePrefix(dropped)}
			vtime.TestOn(t, network, func(t *testing.T) { useDualStackNames(t, network) })
		})
	}
}

func useDualStackNames(t *testing.T, network dualStack) {
	p, all := startPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		for i := range c.Replicas {
			name := fmt.Sprintf("r%d.test", i+1)
			network.SetName(name, fmt.Sprint("192.0.2.", i+1)) // the choice of net.Listen
			c.Replicas[i].PeerAddress, c.Replicas[i].ClientAddress = name+":7100", name+":7101"
		}
	})
	running := p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}}) // with the same listeners
	c := p.listedCustomer("client")
	if err := c.dial(t, running); err != nil {
		t.Fatal(err)
	}
	if err := c.submit(within(t)); err != nil {
		t.Fatal(err)
	}
	for _, r := range all {
		wait.Until(t, "all links use datagrams", func() bool {
			return !slices.ContainsFunc(r.Status().Peers, func(p transport.Peer) bool { return !p.Datagrams })
		})
	}
}
