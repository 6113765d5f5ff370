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
	"strings"
	"syscall"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/choice"
)

// tryAddresses returns why the replica could not use the addresses that a change introduces.
func (m member) tryAddresses(ctx context.Context, next config.Config, d *reconfig.Document) error {
	release, err := m.openPorts(ctx, d, &next)
	if err != nil {
		return err
	}
	defer release()
	for _, p := range m.movedPorts(&next) {
		if p.listen == "" {
			err = cmp.Or(err, m.tryOwnPort(ctx, p))
		}
	}
	if err == nil {
		err = cmp.Or(m.tryNames(ctx, &next.Cluster, d.Change.Absent), m.tryAliases(ctx, &next.Cluster))
	}
	if err != nil {
		return err
	}
	return m.tryPeers(ctx, next, d)
}

// tryOwnPort verifies that a new address leads to a socket that stays where it is.
func (m member) tryOwnPort(ctx context.Context, p port) (err error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	var conn io.Closer
	if p.socket == m.replica.opening.clients {
		conn, err = operator.Dial(ctx, p.announced, m.cfg.Key.Public().(ed25519.PublicKey), m.cfg.Key)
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

// resolve returns the addresses of a host, which may be an IP address.
func resolve(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	return address.Lookup(ctx, "ip", host)
}

// current returns a member of the next epoch as it is in this one. ok is false for a new member.
func (m member) current(r config.Replica) (was config.Replica, ok bool) {
	all := m.cfg.Cluster.Replicas
	at := slices.IndexFunc(all, func(o config.Replica) bool { return o.PublicKey.Equal(r.PublicKey) })
	if at < 0 {
		return r, false
	}
	return all[at], true
}

// tryNames resolves the new host names of the peers that stay and vote. tryPeers judges the others.
func (m member) tryNames(ctx context.Context, next *config.Cluster, absent []int) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	for _, r := range next.Replicas {
		if was, _ := m.current(r); was.PeerAddress == r.PeerAddress || slices.Contains(absent, was.ID) {
			continue
		}
		host, _, _ := net.SplitHostPort(r.PeerAddress)
		if _, err := resolve(ctx, host); err != nil {
			return fmt.Errorf("cannot resolve the address of r%d, %s: %w; correct the address, or add the name to the DNS",
				r.ID, r.PeerAddress, err)
		}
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

// tryPeers returns an error if a change alters the paths between replicas, and this one would not reach a quorum.
// f peers therefore cannot cause a refusal, and one that is down does not count even if the change does not name it.
func (m member) tryPeers(ctx context.Context, next config.Config, d *reconfig.Document) error {
	g, err := next.Cluster.Group()
	moves := func(r config.Replica) bool { return m.moves(next, r) }
	if err != nil || !slices.ContainsFunc(next.Cluster.Replicas, moves) && !m.dropsHost(next) {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(next.Cluster.Replicas), func(r config.Replica) bool {
		was, stays := m.current(r)
		return r.ID == next.Node.ID || stays && slices.Contains(d.Change.Absent, was.ID)
	})
	missing, overlay := g.Quorum()-1, next.Node.Network.Overlay != ""
	if overlay {
		err = probeOverlay(ctx, next, d)
	}
	if err != nil && !direct(next) {
		return err
	}
	overlay = overlay && err == nil
	reached := func(err error) bool { return err == nil }
	enough := choice.AtLeast(missing, reached)
	results := choice.All(ctx, operator.Names(others), enough, func(ctx context.Context, i int) error {
		return m.tryPeer(ctx, next, d, others[i], overlay)
	})
	var unreached []operator.Digest
	for i, r := range others {
		if _, stays := m.current(r); !stays && results[i] != nil {
			unreached = append(unreached, operator.Digest(r.PublicKey))
		}
	}
	m.trials.unreached.Store(unreached)
	failed := slices.DeleteFunc(results, reached)
	if len(others)-len(failed) >= missing {
		return nil
	}
	why := []string{fmt.Sprintf("it would reach fewer than %d replicas", g.Quorum())}
	for _, err := range failed {
		why = append(why, err.Error())
	}
	return fmt.Errorf("%s; correct the addresses, node.toml or the firewall", strings.Join(why, "; "))
}

// dropsHost reports whether the peer ports would stop admitting a host, which may be a NAT for other replicas.
func (m member) dropsHost(next config.Config) bool {
	kept := peerHosts(&next.Cluster)
	dropped := func(host string) bool { return !slices.Contains(kept, host) }
	return m.replica.opening.hasPeerPort(next) && slices.ContainsFunc(peerHosts(&m.cfg.Cluster), dropped)
}

// moves reports whether the replica must reach a member of the next epoch in a new way. An overlay finds it by its id.
func (m member) moves(next config.Config, r config.Replica) bool {
	was, stays := m.current(r)
	return !stays || next.Node.Network.Overlay != "" && was.ID != r.ID ||
		direct(next) && address.Same(was.PeerAddress) != address.Same(r.PeerAddress) ||
		!direct(next) && address.Same(was.ClientAddress) != address.Same(r.ClientAddress)
}

// tryPeer has a member of the next epoch open its new ports, and returns why the replica does not reach it there.
// overlay says that the overlay network reaches the replica itself.
func (m member) tryPeer(ctx context.Context, next config.Config, d *reconfig.Document, r config.Replica,
	overlay bool) error {
	ctx, cancel := context.WithTimeout(ctx, 4*dialTime)
	defer cancel()
	o := m.replica.opening
	was, stays := m.current(r)
	at := o.asker(m.cfg).Address(was)
	conn, err := at.Dial(ctx, m.cfg.Key)
	var peerOverlay, assumed bool
	if err == nil {
		defer conn.Close()
		peerOverlay, err = conn.Prepare(ctx, d)
		// A new member cannot verify a change that replaces the operators.
		assumed = err != nil && !stays && !conn.Broken()
	} else if stays || !direct(next) {
		return fmt.Errorf("r%d does not respond: %w", was.ID, err)
	}
	overlay = overlay && (peerOverlay || assumed)
	place := r.PeerAddress
	switch {
	case overlay && direct(next):
		return nil
	case overlay: // such a replica asks its peers at their client ports
		place = r.ClientAddress
		if conn, err = operator.Dial(ctx, place, r.PublicKey, m.cfg.Key); err == nil {
			_ = conn.Close() // nothing was sent
		}
	case direct(next):
		err = m.tryPeerPort(ctx, o.asker(next), d, r, assumed)
	default:
		return fmt.Errorf("the overlay network does not reach r%d, which needs network.overlay, a site in the nodes' "+
			"topology, and a running node with links", r.ID)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("cannot reach r%d at its new address, %s: %w", r.ID, place, err)
}

// tryPeerPort verifies that a member of the next epoch answers at its address. next is this replica in that epoch.
// assumed says that the member has not opened its port to the new addresses.
func (m member) tryPeerPort(ctx context.Context, next *operator.Asker, d *reconfig.Document, r config.Replica,
	assumed bool) error {
	now := m.replica.opening.asker(m.cfg)
	if now == nil || next == nil || now.From.Host == next.From.Host {
		return next.CheckPeerPort(ctx, r, m.cfg.Key, d)
	}
	if err := next.From.Check(ctx, r.PeerAddress); err != nil {
		return err
	}
	err := next.CheckPeerPort(ctx, r, m.cfg.Key, d)
	if err != nil && assumed && !errors.Is(err, syscall.ECONNREFUSED) {
		err = now.CheckPeerPort(ctx, r, m.cfg.Key, nil)
	}
	return err
}
