package replica

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
)

// tryAddresses returns why the replica could not use the addresses that a change introduces. It reads the replica's
// sockets, so it must run in one of the epoch's workers.
func (m member) tryAddresses(ctx context.Context, next config.Config, d *reconfig.Document) error {
	o := m.replica.opening
	was, _ := m.cfg.Cluster.Replica(m.cfg.Node.ID)
	self, _ := next.Cluster.Replica(next.Node.ID)
	peers, clients := next.Listen()
	for _, p := range []port{
		{"peers", o.peers, was.PeerAddress, self.PeerAddress, peers},
		{"clients", o.clients, was.ClientAddress, self.ClientAddress, clients},
	} {
		if p.socket == nil || address.Same(p.former) == address.Same(p.announced) {
			continue
		}
		if err := o.tryPort(ctx, p, &next); err != nil {
			return err
		}
	}
	if o.peers == nil {
		return nil
	}
	if err := m.tryNames(ctx, &next.Cluster, d.Change.Absent); err != nil {
		return err
	}
	if err := m.tryAliases(ctx, &next.Cluster); err != nil {
		return err
	}
	return m.tryPeers(ctx, &next, d.Change.Absent)
}

// port is one of a replica's sockets, whose address in the configuration changes.
type port struct {
	whom              string
	socket            *sharedListener
	former, announced string
	listen            string // differs from announced if node.toml overrides it
}

// tryPort listens on a new address. If the socket stays where it is, the new address must lead to it.
func (o *opening) tryPort(ctx context.Context, p port, next *config.Config) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	if p.socket.address == "" || p.listen != p.announced {
		var conn io.Closer
		var err error
		if p.socket == o.clients {
			conn, err = operator.Dial(ctx, p.announced, next.Key.Public().(ed25519.PublicKey), next.Key)
		} else { // the port admits only peers, which verify the key in tryPeers
			conn, err = address.Dial(ctx, p.announced)
		}
		if err != nil {
			return fmt.Errorf("cannot reach its own new address for %s, %s: %w; correct the address, or, if only other "+
				"machines can reach it, move one replica at a time with --absent", p.whom, p.announced, err)
		}
		_ = conn.Close() // nothing was sent
		return nil
	}
	l, err := address.Listen(p.listen)
	if errors.Is(err, syscall.EADDRINUSE) && o.listensOn(ctx, p.listen) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot listen for %s on %s: %w; %s, or, if the replica moves to another machine, name it in "+
			"--absent", p.whom, p.listen, err, address.ListenRemedy(err))
	}
	defer func() { _ = l.Close() }()
	var peers []string
	for _, r := range next.Cluster.Replicas {
		peers = append(peers, r.PeerAddress)
	}
	if err := address.CheckListener(ctx, p.listen, l.Addr(), peers); err != nil {
		return fmt.Errorf("%w; correct /etc/hosts", err)
	}
	return nil
}

// listensOn reports whether one of the replica's own sockets has an address. moveListeners closes that one first.
func (o *opening) listensOn(ctx context.Context, at string) bool {
	host, number, _ := address.Split(at)
	ips, _ := resolve(ctx, host)
	for _, l := range []*sharedListener{o.peers, o.clients} {
		for ; l != nil && l.address != ""; l = l.former {
			own, err := netip.ParseAddrPort(l.Addr().String())
			same := func(ip netip.Addr) bool { return ip.Unmap() == own.Addr().Unmap() }
			if err == nil && int(own.Port()) == number && slices.ContainsFunc(ips, same) {
				return true
			}
		}
	}
	return false
}

// resolve returns the addresses of a host, which may be an IP address.
func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	return address.Lookup(ctx, "ip", host)
}

// tryNames resolves the new host names of peers. Those of absent and new replicas may fail if a quorum remains.
func (m member) tryNames(ctx context.Context, next *config.Cluster, absent []int) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	g, err := next.Group()
	if err != nil {
		return err
	}
	running, failed := m.cfg.Cluster.Replicas, make([]error, len(next.Replicas))
	var lookups sync.WaitGroup
	for i, r := range next.Replicas {
		if !slices.ContainsFunc(running, func(o config.Replica) bool { return o.PeerAddress == r.PeerAddress }) {
			host, _, _ := net.SplitHostPort(r.PeerAddress)
			lookups.Go(func() { _, failed[i] = resolve(ctx, host) })
		}
	}
	lookups.Wait()
	var first error
	available := len(next.Replicas)
	for i, r := range next.Replicas {
		was := slices.IndexFunc(running, func(o config.Replica) bool { return o.PublicKey.Equal(r.PublicKey) })
		away := was >= 0 && slices.Contains(absent, running[was].ID)
		if away || failed[i] != nil {
			available--
		}
		if failed[i] == nil {
			continue
		}
		first = fmt.Errorf("cannot resolve the address of r%d, %s: %w; correct the address, or add the name to the DNS",
			r.ID, r.PeerAddress, failed[i])
		if was >= 0 && !away {
			return first
		}
	}
	if available < g.Quorum() {
		return first
	}
	return nil
}

// tryAliases refuses two new addresses that resolve to the same port. Each replica can listen there during its trial.
func (m member) tryAliases(ctx context.Context, next *config.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	seen := map[netip.AddrPort]string{}
	for _, r := range next.Replicas {
		for _, at := range []string{r.PeerAddress, r.ClientAddress} {
			if slices.ContainsFunc(m.cfg.Cluster.Replicas, func(o config.Replica) bool {
				return o.PeerAddress == at || o.ClientAddress == at
			}) {
				continue
			}
			host, number, _ := address.Split(at)
			ips, _ := resolve(ctx, host) // tryNames judges a failure
			for _, ip := range ips {
				socket := netip.AddrPortFrom(ip.Unmap(), uint16(number))
				seen[socket] = cmp.Or(seen[socket], at)
				if seen[socket] != at {
					return fmt.Errorf("%s and %s lead to the same port, %s; correct one of them", seen[socket], at, socket)
				}
			}
		}
	}
	return nil
}

// tryPeers dials the moved and the new replicas, if the next epoch has no quorum without them. Replicas that use an
// overlay may have no direct path to each other.
func (m member) tryPeers(ctx context.Context, next *config.Config, absent []int) error {
	g, err := next.Cluster.Group()
	if err != nil || m.cfg.Node.Network.Overlay != "" || !m.replica.opening.hasPeerPort(m.cfg) {
		return err
	}
	running, available := m.cfg.Cluster.Replicas, 0
	var dials []func() error
	for _, r := range next.Cluster.Replicas {
		was := slices.IndexFunc(running, func(o config.Replica) bool { return o.PublicKey.Equal(r.PublicKey) })
		switch {
		case was >= 0 && slices.Contains(absent, running[was].ID):
		case r.ID == next.Node.ID, was >= 0 && address.Same(running[was].PeerAddress) == address.Same(r.PeerAddress):
			available++
		case was >= 0 && address.Same(running[was].ClientAddress) == address.Same(r.PeerAddress):
			available++ // it still serves clients there
		default:
			dials = append(dials, func() error { return m.tryPeer(ctx, r, was < 0) })
		}
	}
	if available >= g.Quorum() {
		return nil
	}
	failed := make([]error, len(dials))
	var dialing sync.WaitGroup
	for i, dial := range dials {
		dialing.Go(func() {
			if dial() != nil { // the peer's own trial listens for a moment without answering
				failed[i] = dial()
			}
		})
	}
	dialing.Wait()
	failed = slices.DeleteFunc(failed, func(err error) bool { return err == nil })
	if available+len(dials)-len(failed) >= g.Quorum() {
		return nil
	}
	return cmp.Or(failed...)
}

// tryPeer returns why a replica's new address does not lead to it. A refused connection shows a working path to a port
// that is not open yet. But a new replica that serves clients has opened both of its ports.
func (m member) tryPeer(ctx context.Context, r config.Replica, isNew bool) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	connect := func(at string) error {
		conn, err := address.Dial(ctx, at)
		if err == nil {
			_ = conn.Close() // nothing was sent
		}
		return err
	}
	err := connect(r.PeerAddress)
	if err == nil {
		err = m.replica.opening.asker(m.cfg).CheckPeerPort(ctx, r.PeerAddress, r.PublicKey, m.cfg.Key)
	}
	if err == nil || errors.Is(err, syscall.ECONNREFUSED) && (!isNew || connect(r.ClientAddress) != nil) {
		return nil
	}
	return fmt.Errorf("cannot reach r%d at its new address, %s: %w; correct the address, listen_peers or the firewall",
		r.ID, r.PeerAddress, err)
}
