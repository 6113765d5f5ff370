package replica

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/preauth"
)

const (
	// trialHandshakes is how many connections a port under trial has at once.
	trialHandshakes = 64
	// prepareTime is how long one request keeps a port open at most.
	prepareTime = 30 * time.Second
)

// trialPorts are the ports at which a replica listens while others try a change. The zero value is ready.
type trialPorts struct {
	mu     sync.Mutex
	open   map[string]*trialPort // by address
	closed atomic.Bool           // the epoch is over, so the replica's own sockets may be moving
}

// trialPort completes TLS handshakes, which prove the replica's key, and serves nothing.
type trialPort struct {
	net.Listener
	users int
	// sources has the addresses that the next epoch would admit. The zero address admits all.
	sources sync.Map
}

var _ operator.Preparer = member{}

// Prepare implements operator.Preparer.
func (m member) Prepare(ctx context.Context, d *reconfig.Document) (overlay bool, release func(), err error) {
	next, stays := m.configAfter(d)
	if !stays {
		return false, nil, fmt.Errorf("r%d is no member of epoch %d", m.cfg.Node.ID, next.Cluster.Epoch)
	}
	if m.expired(d) {
		return false, nil, errors.New("the change has expired; create it again")
	}
	if err := m.checkBase(d); err != nil && !errors.Is(err, operator.ErrLater) && !m.node.Joining() {
		return false, nil, err
	}
	if release, err = m.openPorts(ctx, d, &next); err != nil {
		return false, nil, membership.CannotRun(m.cfg.Node.ID, next.Cluster.Epoch, err)
	}
	if m.lifecycle.Config().CheckChange(d) == nil { // an earlier change may name a machine that has since been removed
		m.admitNewHosts(ctx, d)
	}
	time.AfterFunc(prepareTime, release)
	return next.Node.Network.Overlay != "" && probeOverlay(ctx, next, d) == nil, release, nil
}

// AdmitsSource implements operator.Preparer.
func (m member) AdmitsSource(ctx context.Context, d *reconfig.Document, from netip.Addr) bool {
	next, _ := m.configAfter(d)
	return slices.Contains(peerSources(ctx, &next), from)
}

// admitNewHosts opens the running peer port to the hosts that operators have signed into a change, until that expires.
// Moved replicas try their new addresses there, and new ones read the state.
func (m member) admitNewHosts(ctx context.Context, d *reconfig.Document) {
	signed := &d.Original().Change
	if m.ports.links == nil || signed.Renewal != nil {
		return
	}
	hosts := slices.DeleteFunc(peerHosts(&signed.Next), func(host string) bool {
		return slices.Contains(peerHosts(&m.cfg.Cluster), host)
	})
	for i, addrs := range resolveAll(ctx, hosts) {
		m.ports.links.Admit(hosts[i], addrs, m.timeUntil(signed.Until))
	}
}

// timeUntil returns the time left before a deadline, by the local clock or the ordered time, whichever is later.
func (m member) timeUntil(deadline time.Time) time.Duration {
	return deadline.Sub(time.Unix(0, max(m.node.OrderedTime(), time.Now().UnixNano())))
}

// port is one of a replica's sockets, whose address in the configuration changes.
type port struct {
	whom      string
	socket    *sharedListener
	announced string
	listen    string       // empty if the socket stays, because node.toml or the program has chosen its address
	sources   []netip.Addr // see trialPort
}

// movedPorts returns the ports that the next configuration announces elsewhere.
func (m member) movedPorts(next *config.Config) (moved []port) {
	o := m.replica.opening
	was, _ := m.cfg.Cluster.Replica(m.cfg.Node.ID)
	self, _ := next.Cluster.Replica(next.Node.ID)
	add := func(p port, former string) {
		if p.socket == nil || address.Same(former) == address.Same(p.announced) {
			return
		}
		if p.socket.address == "" || p.listen != p.announced {
			p.listen = ""
		}
		moved = append(moved, p)
	}
	peers, clients := next.Listen()
	add(port{"peers", o.peers, self.PeerAddress, peers, nil}, was.PeerAddress)
	add(port{"clients", o.clients, self.ClientAddress, clients, nil}, was.ClientAddress)
	return moved
}

// openPorts listens at the replica's new addresses until release is first called.
func (m member) openPorts(ctx context.Context, d *reconfig.Document, next *config.Config) (release func(), err error) {
	t, moved := &m.trialPorts, m.movedPorts(next)
	for i, p := range moved { // before the lock, because it resolves names
		moved[i].sources = []netip.Addr{{}}
		if p.listen != "" && p.socket == m.replica.opening.peers {
			moved[i].sources = peerSources(ctx, next)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed.Load() {
		return nil, errEpochEnding
	}
	var held []string
	for _, p := range moved {
		if p.listen != "" && t.open[p.listen] == nil {
			err = m.openPort(ctx, p, d, next)
		}
		if err != nil {
			t.drop(held)
			return nil, err
		}
		if opened := t.open[p.listen]; opened != nil {
			opened.users++
			for _, a := range p.sources {
				opened.sources.Store(a, true)
			}
			held = append(held, p.listen)
		}
	}
	return sync.OnceFunc(func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.drop(held)
	}), nil
}

// peerSources returns the IP addresses of the other replicas, as far as their names resolve.
func peerSources(ctx context.Context, cfg *config.Config) []netip.Addr {
	hosts := peerHosts(&cfg.Cluster)
	if own := cfg.Node.ID - 1; own < len(hosts) {
		hosts = slices.Delete(hosts, own, own+1)
	}
	return slices.Concat(resolveAll(ctx, hosts)...)
}

func peerHosts(c *config.Cluster) (hosts []string) {
	for _, r := range c.Replicas {
		host, _, _ := address.Split(r.PeerAddress)
		hosts = append(hosts, host)
	}
	return hosts
}

// resolveAll returns the current and the last known addresses of each host, in the form of a connection's source.
func resolveAll(ctx context.Context, hosts []string) [][]netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	found := make([][]netip.Addr, len(hosts))
	var resolving sync.WaitGroup
	for i, host := range hosts {
		resolving.Go(func() {
			ips, _ := resolve(ctx, host) // tryNames judges a failure
			for _, ip := range slices.Concat(ips, address.Last(host)) {
				found[i] = append(found[i], ip.Unmap().WithZone(""))
			}
		})
	}
	resolving.Wait()
	return found
}

// openPort adds a port to trialPorts, whose lock the caller holds, unless it is one of the replica's own sockets.
func (m member) openPort(ctx context.Context, p port, d *reconfig.Document, next *config.Config) error {
	ctx, cancel := context.WithTimeout(ctx, dialTime)
	defer cancel()
	cert, err := clientwire.Certificate(m.cfg.Key)
	if err == nil {
		err = m.lifecycle.Config().CheckChange(d)
	}
	if err != nil {
		return err
	}
	l, err := address.Listen(p.listen)
	if errors.Is(err, syscall.EADDRINUSE) && m.replica.opening.listensOn(ctx, p.listen) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot listen for %s on %s: %w; %s, or, if the replica moves to another machine, name it in "+
			"--absent", p.whom, p.listen, err, address.ListenRemedy(err))
	}
	var peers []string
	for _, r := range next.Cluster.Replicas {
		peers = append(peers, r.PeerAddress)
	}
	if err := address.CheckListener(ctx, p.listen, l.Addr(), peers); err != nil {
		return errors.Join(fmt.Errorf("%w; correct /etc/hosts", err), l.Close())
	}
	if p.socket == m.replica.opening.peers && !direct(*next) { // it will not answer there
		return l.Close()
	}
	if m.trialPorts.open == nil {
		m.trialPorts.open = map[string]*trialPort{}
	}
	m.trialPorts.open[p.listen] = &trialPort{Listener: l}
	go m.trialPorts.open[p.listen].proveKey(clientwire.OperatorTLS(cert))
	return nil
}

// proveKey completes the handshakes at the port until it is closed.
func (p *trialPort) proveKey(config *tls.Config) {
	conns := preauth.List{Limit: trialHandshakes, Share: trialHandshakes / 2}
	defer conns.Close()
	for {
		conn, err := p.Accept()
		if err != nil {
			return
		}
		from, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
		_, all := p.sources.Load(netip.Addr{})
		if _, known := p.sources.Load(from.Addr().Unmap().WithZone("")); !known && !all {
			_ = conn.Close() // nothing was sent
			continue
		}
		place, _ := conns.Add(conn)
		go func() {
			defer conn.Close()
			defer conns.Remove(place)
			if conn.SetDeadline(time.Now().Add(dialTime)) == nil {
				_ = tls.Server(conn, config).Handshake() // the caller judges it
			}
		}()
	}
}

// drop ends one use of each port. The caller holds mu.
func (t *trialPorts) drop(addresses []string) {
	for _, at := range addresses {
		p := t.open[at]
		if p == nil {
			continue // see close
		}
		p.users--
		if p.users == 0 {
			_ = p.Close() // it has no data
			delete(t.open, at)
		}
	}
}

// close frees the ports for the next epoch.
func (t *trialPorts) close() {
	t.closed.Store(true) // first, so that waiting requests resolve no names
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range t.open {
		_ = p.Close() // it has no data
	}
	t.open = nil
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
