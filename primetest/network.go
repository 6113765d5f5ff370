package primetest

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/primebft/prime/transport"
)

// Cut cuts the link between two replicas in both directions, until [Cluster.Heal].
//
// A cut link drops all messages of ordering, catch-up and state transfer, and both replicas report it as disconnected.
// Clients and followers still reach both replicas. So do the requests for barriers and reconfigurations that replicas
// send over separate connections: [prime.Replica.Barrier] on an isolated replica blocks only if it has missed updates.
func (c *Cluster[A]) Cut(a, b int) {
	c.t.Helper()
	if a == b {
		c.t.Fatalf("primetest: cannot cut the link from r%d to itself; pass two different IDs", a)
	}
	c.network.cuts.Store(linkBetween(c.member(a).peerAddress, c.member(b).peerAddress), true)
}

// Isolate cuts all links between the given replicas and the other current members, as [Cluster.Cut] does. Links among
// the given replicas stay up, so Isolate(1, 2) partitions a cluster of four into two halves.
func (c *Cluster[A]) Isolate(ids ...int) {
	c.t.Helper()
	for _, a := range ids {
		for _, b := range c.IDs() {
			if !slices.Contains(ids, b) {
				c.Cut(a, b)
			}
		}
	}
}

// Heal restores all links.
func (c *Cluster[A]) Heal() { c.network.cuts.Clear() }

// network records which links are cut. Cuts outlast restarts and epochs.
type network struct{ cuts sync.Map } // of link

// link is the peer addresses of two members, in ascending order.
type link [2]string

func linkBetween(a, b string) link { return link{min(a, b), max(a, b)} }

func (n *network) isCut(a, b string) bool {
	_, cut := n.cuts.Load(linkBetween(a, b))
	return cut
}

// attach wraps the transport that the replica at an address uses in one epoch.
func (n *network) attach(t transport.Transport, address string, killed *atomic.Bool) transport.Transport {
	e := &endpoint{Transport: t, network: n, self: address, peers: map[int]string{}, killed: killed}
	for _, p := range t.Peers() {
		e.peers[p.ID] = p.Address
	}
	return e
}

// endpoint is a transport that drops the frames of cut links.
type endpoint struct {
	transport.Transport
	network *network
	self    string
	peers   map[int]string // addresses by ID
	killed  *atomic.Bool
}

func (e *endpoint) reaches(peer int) bool {
	return !e.killed.Load() && !e.network.isCut(e.self, e.peers[peer])
}

// Start implements transport.Transport.
func (e *endpoint) Start(h transport.Handler) error {
	return e.Transport.Start(func(from int, class transport.Class, bytes []byte) {
		if e.reaches(from) {
			h(from, class, bytes)
		}
	})
}

// Send implements transport.Transport.
func (e *endpoint) Send(to int, f transport.Frame) {
	if e.reaches(to) {
		e.Transport.Send(to, f)
	}
}

// Peers implements transport.Transport.
func (e *endpoint) Peers() []transport.Peer {
	peers := e.Transport.Peers()
	for i := range peers {
		if p := &peers[i]; !e.reaches(p.ID) {
			p.Connected, p.Why = false, "the test has cut the link"
		}
	}
	return peers
}
