package mesh

import (
	"net"
	"net/netip"
	"testing"
)

type idleConnFrom struct {
	net.Conn
	from netip.Addr
}

func (c idleConnFrom) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.from, 1))
}
func (idleConnFrom) Close() error { return nil }

// A full gate admits a peer and keeps its limit after the addresses of the waiting connections have been removed, or
// have got another number of peers. No socket is opened.
func TestGateSurvivesRemovedAddresses(t *testing.T) {
	t.Parallel()
	at := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }
	addresses := func(peers int) map[netip.Addr]int {
		all := map[netip.Addr]int{at(200): 1}
		for i := 0; peers > 0 && i < 32; i++ {
			all[at(i)] = peers
		}
		return all
	}
	for peers, want := range map[int]int{0: 1, 2: mostAnonymous} {
		g := newGate([]int{2, 3, 4}, 2)
		g.configure(addresses(1), 2)
		for i := range mostAnonymous {
			g.admit(idleConnFrom{from: at(i % 32)})
		}
		g.configure(addresses(peers), 2)
		v := g.admit(idleConnFrom{from: at(200)})
		if got, _ := g.waiting(); v == nil || got != want {
			t.Errorf("%d peers at each address: admitted %v, %d connections wait, want %d", peers, v != nil, got, want)
		}
	}
}

// waiting is how many handshakes are under way: of anybody, and of peers.
func (g *gate) waiting() (anybody, peers int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range g.peers {
		peers += len(r.waiting)
	}
	return g.all, peers
}
