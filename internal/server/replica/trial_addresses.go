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
	"syscall"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/choice"
)

// tryListening opens the replica's new ports, and verifies the new addresses of the sockets that stay.
func (t *trialRun) tryListening(ctx context.Context) error {
	if err := checkDescriptors(descriptorLimit(), t.cfg.Cluster, t.next.Cluster); err != nil {
		return err
	}
	release, err := t.openPorts(ctx, t.plan.Change, &t.next)
	if err != nil {
		return err
	}
	t.closePorts = release
	for _, p := range t.movedPorts(&t.next) {
		if p.listen == "" {
			err = cmp.Or(err, t.tryOwnPort(ctx, p))
		}
	}
	return err
}

// tryOwnPort verifies that a new address leads to a socket that stays where it is.
func (m member) tryOwnPort(ctx context.Context, p port) (err error) {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	var conn io.Closer
	if p.socket == m.replica.opening.clients {
		conn, err = operator.Dial(ctx, p.announced, m.cfg.Key.Public().(ed25519.PublicKey), m.cfg.Key)
	} else { // the port admits only peers, which verify the key in tryPeer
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

// current returns a member of the next epoch as it is in this one, or r itself if it is new.
func (m member) current(r config.Replica) config.Replica {
	for _, was := range m.cfg.Cluster.Replicas {
		if was.PublicKey.Equal(r.PublicKey) {
			return was
		}
	}
	return r
}

// tryNames resolves the new host names of the peers that stay and vote. tryPeer dials the others.
func (m member) tryNames(ctx context.Context, next *config.Cluster, absent []int) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	for _, r := range next.Replicas {
		if was := m.current(r); was.PeerAddress == r.PeerAddress || slices.Contains(absent, was.ID) {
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

// dialPeers dials the peers of a check at once, and returns their errors. Once enough have been reached, the others get
// only a grace period.
func dialPeers(ctx context.Context, c membership.TrialCheck, dial func(context.Context, config.Replica) error) []error {
	enough := choice.AtLeast(c.Needed, func(err error) bool { return err == nil })
	return choice.All(ctx, operator.Names(c.Peers), enough, func(ctx context.Context, i int) error {
		return dial(ctx, c.Peers[i])
	})
}

// dropsHost reports whether the peer ports would stop admitting a host, which may be a NAT for other replicas.
func (m member) dropsHost(next config.Config) bool {
	kept := peerHosts(&next.Cluster)
	dropped := func(host string) bool { return !slices.Contains(kept, host) }
	return m.replica.opening.hasPeerPort(next) && slices.ContainsFunc(peerHosts(&m.cfg.Cluster), dropped)
}

// moved returns the next IDs of the remaining members that the replica must reach in a new way.
func (m member) moved(next config.Config) (ids []int) {
	for _, r := range next.Cluster.Replicas {
		was := m.current(r)
		from, to := was.PeerAddress, r.PeerAddress
		if !direct(next) { // such a replica asks its peers at their client ports
			from, to = was.ClientAddress, r.ClientAddress
		}
		renumbered := next.Node.Network.Overlay != "" && was.ID != r.ID // an overlay finds a replica by its ID
		if renumbered || address.Same(from) != address.Same(to) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}

// tryPeer has a member of the next epoch open its new ports, and returns why the replica does not reach it there.
func (t *trialRun) tryPeer(ctx context.Context, r config.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, 4*dialTime)
	defer cancel()
	was := t.current(r)
	at := t.replica.opening.asker(t.cfg).Address(was)
	conn, err := at.Dial(ctx, t.cfg.Key)
	prepared := membership.Prepared{Responded: err == nil, OwnOverlay: t.attached}
	if prepared.Responded {
		defer conn.Close() // the peer then closes its new ports
		prepared.PeerOverlay, err = conn.Prepare(ctx, t.plan.Change)
		prepared.Refused = err != nil && !conn.Broken()
	}
	place := r.PeerAddress
	switch route := t.plan.Route(r, prepared); route {
	case membership.NoResponse:
		return fmt.Errorf("r%d does not respond: %w", was.ID, err)
	case membership.NoOverlay:
		return fmt.Errorf("the overlay network does not reach r%d, which needs network.overlay, a site in the nodes' "+
			"topology, and a running node with links", r.ID)
	case membership.ByOverlay:
		return nil
	case membership.ByClientPort:
		place = r.ClientAddress
		conn, err = operator.Dial(ctx, place, r.PublicKey, t.cfg.Key)
		if err == nil {
			_ = conn.Close() // nothing was sent
		}
	case membership.ByPeerPort, membership.ByAssumedPeerPort:
		err = t.tryPeerPort(ctx, r, route == membership.ByAssumedPeerPort)
	}
	if err != nil {
		return fmt.Errorf("cannot reach r%d at its new address, %s: %w", r.ID, place, err)
	}
	return nil
}

// tryPeerPort verifies that a member of the next epoch answers at its address. assumed says that the member has not
// opened its port to the new addresses.
func (t *trialRun) tryPeerPort(ctx context.Context, r config.Replica, assumed bool) error {
	now, next, d := t.replica.opening.asker(t.cfg), t.replica.opening.asker(t.next), t.plan.Change
	if now == nil || next == nil || now.From.Host == next.From.Host {
		return next.CheckPeerPort(ctx, r, t.cfg.Key, d)
	}
	if err := next.From.Check(ctx, r.PeerAddress); err != nil {
		return err
	}
	err := next.CheckPeerPort(ctx, r, t.cfg.Key, d)
	if err != nil && assumed && !errors.Is(err, syscall.ECONNREFUSED) {
		err = now.CheckPeerPort(ctx, r, t.cfg.Key, nil)
	}
	return err
}
