package succession

import (
	"context"
	"net"
	"net/netip"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/primebft/prime/internal/lab/dialcount"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sys/vnet"
)

// divertedNetwork is a network that an attacker controls. It can lead new connections to other addresses, and cut off
// sites.
type divertedNetwork struct {
	*memnet.Network
	routes atomic.Pointer[map[string]string] // for all sites

	mu        sync.Mutex
	sites     map[any]site // by address, and by profiler label
	crossings map[*crossing]bool
	partition partition
}

// site names a machine. All parties that were not started with at share the empty name.
type site string

// partition separates some sites from all others.
type partition struct {
	cut    []site
	open   []site            // reach both sides
	routes map[string]string // for new connections from the sites in cut
	silent bool              // connections lose their data, and stay open until a later partition closes them
}

func (p partition) separates(a, b site) bool {
	return slices.Contains(p.cut, a) != slices.Contains(p.cut, b) && !slices.Contains(p.open, a) &&
		!slices.Contains(p.open, b)
}

func newDivertedNetwork(n *memnet.Network) *divertedNetwork {
	return &divertedNetwork{Network: n, sites: map[any]site{}, crossings: map[*crossing]bool{}}
}

// at starts a party, which listens at some addresses, at a site.
func (n *divertedNetwork) at(s site, start func(), addresses ...string) {
	pprof.Do(context.Background(), pprof.Labels("site", string(s)), func(context.Context) {
		n.mu.Lock()
		n.sites[dialcount.Label()] = s
		for _, address := range addresses {
			n.sites[address] = s
		}
		n.mu.Unlock()
		start()
	})
}

// split replaces the partition, and closes the connections that cross the new one. The zero value heals the network.
func (n *divertedNetwork) split(p partition) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.partition = p
	for c := range n.crossings {
		if !p.silent && p.separates(c.from, c.to) {
			_ = c.Stream.Close()
		}
	}
}

// Dial implements vnet.Network.
func (n *divertedNetwork) Dial(ctx context.Context, from net.Addr, network, address string) (vnet.Stream, error) {
	if routes := n.routes.Load(); routes != nil && (*routes)[address] != "" {
		address = (*routes)[address]
	}
	n.mu.Lock()
	c, p := &crossing{network: n, from: n.sites[dialcount.Label()], to: n.sites[address]}, n.partition
	n.mu.Unlock()
	switch {
	case slices.Contains(p.cut, c.from) && p.routes[address] != "":
		return n.Network.Dial(ctx, from, network, p.routes[address])
	case c.from == c.to:
		return n.Network.Dial(ctx, from, network, address)
	}
	err := error(&net.OpError{Op: "dial", Net: network, Err: syscall.EHOSTUNREACH})
	if !p.separates(c.from, c.to) {
		c.Stream, err = n.Network.Dial(ctx, from, network, address)
	}
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.crossings[c] = true; n.partition.separates(c.from, c.to) { // it has begun during the dial
		_ = c.Stream.Close()
	}
	return c, nil
}

// crossing is a connection between two sites.
type crossing struct {
	vnet.Stream
	network  *divertedNetwork
	from, to site
}

func (c *crossing) separated() bool {
	c.network.mu.Lock()
	defer c.network.mu.Unlock()
	return c.network.partition.separates(c.from, c.to)
}

func (c *crossing) Read(b []byte) (int, error) {
	for {
		if n, err := c.Stream.Read(b); err != nil || !c.separated() {
			return n, err
		}
	}
}

func (c *crossing) Write(b []byte) (int, error) {
	if c.separated() {
		_, err := c.Stream.Write(nil) // fails once the connection is closed
		return len(b), err
	}
	return c.Stream.Write(b)
}

func (c *crossing) Close() error {
	c.network.mu.Lock()
	delete(c.network.crossings, c)
	c.network.mu.Unlock()
	return c.Stream.Close()
}

// ListenUDP implements vnet.Network.
func (n *divertedNetwork) ListenUDP(at netip.AddrPort) (vnet.PacketConn, error) {
	conn, err := n.Network.ListenUDP(at)
	n.mu.Lock()
	defer n.mu.Unlock()
	if s := n.sites[dialcount.Label()]; err == nil && s != "" {
		conn = siteSocket{conn, n, s}
	}
	return conn, err
}

// siteSocket drops the datagrams that cross the partition.
type siteSocket struct {
	vnet.PacketConn
	network *divertedNetwork
	site    site
}

func (s siteSocket) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	s.network.mu.Lock()
	dropped := s.network.partition.separates(s.site, s.network.sites[to.String()])
	s.network.mu.Unlock()
	if dropped {
		return len(b), nil
	}
	return s.PacketConn.WriteToUDPAddrPort(b, to)
}

func (s siteSocket) WriteMsgUDPAddrPort(b, _ []byte, to netip.AddrPort) (n, controlBytes int, err error) {
	n, err = s.WriteToUDPAddrPort(b, to)
	return n, 0, err
}
