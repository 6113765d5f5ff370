package mesh

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/throttle"
)

// The gate admits only the addresses of peers. A peer that is configured by name can come back at another address, so
// traffic from an unknown address makes the replica resolve the names again.

const (
	// resolvePause is the longest time for which a resolved name is used.
	resolvePause = 30 * time.Second
	// resolveLeast is the shortest time between two lookups of one name, whatever unauthenticated peers send.
	resolveLeast = time.Second
)

// resolver has the addresses of the peers.
type resolver struct {
	fixed map[netip.Addr]int // number of peers that are configured at each IP address
	names []*peerName

	mu     sync.Mutex        // of guests, and of the names' addresses
	guests map[string]*guest // by host
}

// guest is a machine that is admitted for a while, although no peer is configured there.
type guest struct {
	addrs  []netip.Addr
	until  time.Time
	cancel context.CancelFunc
}

// guestAddresses is how many addresses of one guest are admitted.
const guestAddresses = 8

// Admit lets a host connect from addrs for a while, as if a peer were there. It is for the members of the next
// configuration, which ask Questions. A later call for the same host replaces addrs, and never shortens the time.
func (m *Mesh) Admit(host string, addrs []netip.Addr, lifetime time.Duration) {
	r, g := &m.resolver, &guest{until: time.Now().Add(lifetime)}
	for _, addr := range addrs[:min(len(addrs), guestAddresses)] {
		g.addrs = append(g.addrs, addr.Unmap().WithZone(""))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if previous := r.guests[host]; previous != nil {
		if previous.until.After(g.until) {
			g.until = previous.until
		}
		previous.cancel()
	} else if r.guests == nil {
		r.guests = map[string]*guest{}
	}
	visit, cancel := context.WithDeadline(m.ctx, g.until) // a timer of its own would retain a closed mesh
	r.guests[host], g.cancel = g, cancel
	context.AfterFunc(visit, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		g.addrs = nil
		m.admitAddresses()
	})
	m.admitAddresses()
}

// peerName is the host name of one peer.
type peerName struct {
	host  string
	stale chan struct{} // has a token if the addresses may have changed
	addrs []netip.Addr  // from the last lookup that succeeded, also in an earlier epoch
	// handshakes limits those without a valid knock from all its addresses together; nil if the uplink is not paced.
	handshakes *rate.Limiter
}

// hurry has all names resolved soon. It does not block.
func (r *resolver) hurry() {
	for _, n := range r.names {
		signal(n.stale)
	}
}

// allows reports whether a handshake without a valid knock may begin. A peer may control its name, and must not get
// more of the uplink by giving it more addresses.
func (r *resolver) allows(addr netip.Addr, now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, g := range r.guests {
		if slices.Contains(g.addrs, addr) {
			return true
		}
	}
	return r.fixed[addr] > 0 || slices.ContainsFunc(r.names, func(n *peerName) bool {
		has := func(a netip.Addr) bool { return a.Unmap().WithZone("") == addr }
		return n.handshakes == nil || slices.ContainsFunc(n.addrs, has) && n.handshakes.AllowN(now, 1)
	})
}

// watchAddresses tells the gate where the peers are, and keeps that up to date for peers that have a host name.
func (m *Mesh) watchAddresses() {
	r := &m.resolver
	r.mu.Lock()
	defer r.mu.Unlock()
	r.fixed = map[netip.Addr]int{}
	for _, id := range m.names() {
		host, _, err := net.SplitHostPort(m.peers[id].Address)
		if err != nil {
			continue // checked by New
		}
		if addr, err := netip.ParseAddr(host); err == nil {
			r.fixed[addr.Unmap().WithZone("")]++
		} else {
			name := &peerName{host: host, stale: make(chan struct{}, 1), addrs: address.Last(host)}
			if m.uplink != nil {
				name.handshakes = limiter(m.o.Network.HandshakeRate, 2) // for links, and for requests
			}
			r.names = append(r.names, name)
		}
	}
	m.admitAddresses()
	for _, n := range r.names { // one goroutine each: a slow lookup must not delay the other peers
		m.wg.Go(func() { m.resolveLoop(n) })
	}
}

// resolveLoop resolves one name until the mesh is closed.
func (m *Mesh) resolveLoop(n *peerName) {
	for m.ctx.Err() == nil {
		m.resolve(n)
		select {
		case <-time.After(resolveLeast):
		case <-m.ctx.Done():
		}
		select {
		case <-n.stale:
		case <-time.After(resolvePause - resolveLeast):
		case <-m.ctx.Done():
		}
	}
}

// resolve looks one name up and updates the gate. After a failure, the previous addresses stay in use.
func (m *Mesh) resolve(n *peerName) {
	ctx, cancel := context.WithTimeout(m.ctx, resolvePause)
	defer cancel()
	addrs, err := m.lookup(ctx, "ip", n.host)
	if err != nil {
		m.warn(0, "cannot resolve the address of a peer", slog.String("host", n.host),
			slog.String("cause", throttle.Clip(err.Error())))
		return
	}
	m.resolver.mu.Lock()
	defer m.resolver.mu.Unlock()
	n.addrs = addrs
	m.admitAddresses()
}

// admitAddresses gives the gate the addresses of all peers. The caller holds resolver.mu.
func (m *Mesh) admitAddresses() {
	r := &m.resolver
	all := map[netip.Addr]int{}
	maps.Copy(all, r.fixed)
	for _, g := range r.guests {
		for _, addr := range g.addrs {
			all[addr]++
		}
	}
	for _, name := range r.names {
		for _, addr := range name.addrs {
			all[addr.Unmap().WithZone("")]++
		}
	}
	m.gate.configure(all, m.o.Network.HandshakeRate)
}

// checkListener warns if peers cannot reach the socket that the mesh has opened for Options.Listen.
func (m *Mesh) checkListener(bound net.Addr) {
	var peers []string
	for _, id := range m.names() {
		peers = append(peers, m.peers[id].Address)
	}
	if err := address.CheckListener(m.ctx, m.o.Listen, bound, peers); err != nil && m.ctx.Err() == nil {
		m.warn(0, "listening on a loopback address; correct /etc/hosts, or specify IP addresses to listen on",
			slog.String("cause", err.Error()))
	}
}
