package memnet

import (
	"net"
	"time"
)

// ipAndUDPHeaderBytes is what an MTU counts besides the payload of a datagram.
const ipAndUDPHeaderBytes = 28

// Path is the route between two hosts, after their uplinks. It is the same in both directions.
type Path struct {
	// Delay is the one-way delay. A connection keeps the delay that the path had when it was dialed.
	Delay time.Duration
	// Loss is the probability that a packet is lost. A stream repairs a loss in one round trip, and keeps its speed.
	Loss float64
	// MTU is the size of the largest IP packet, or 0 for any size. Larger datagrams are dropped without an ICMP message.
	// Streams are not affected.
	MTU int
	// DownUntil is the end of an outage. Until then datagrams are dropped, and streams and dials wait.
	DownUntil time.Time
	// SeparateInterface exempts the traffic from the uplinks of both hosts.
	SeparateInterface bool
}

// ChangePath edits the path to another host. A path begins with Network.Latency, and without faults.
func (h *Host) ChangePath(to *Host, change func(*Path)) {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	p := h.pathTo(to)
	change(&p)
	h.paths[to], to.paths[h] = p, p
}

func (h *Host) pathTo(to *Host) Path {
	if p, ok := h.paths[to]; ok {
		return p
	}
	return Path{Delay: h.net.Latency}
}

// loses draws whether a path loses any of a number of packets.
func (n *Network) loses(p Path, packets int) bool {
	for i := 0; p.Loss > 0 && i < packets; i++ {
		if n.random.Float64() < p.Loss {
			return true
		}
	}
	return false
}

// blocks reports whether the path cannot carry a datagram with a payload of this size.
func (p Path) blocks(bytes int, now time.Time) bool {
	return now.Before(p.DownUntil) || p.MTU > 0 && bytes+ipAndUDPHeaderBytes > p.MTU
}

// delayBetween returns the one-way delay between two TCP addresses. It is Latency if one of them is invalid.
func (n *Network) delayBetween(from, to string) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	var ends [2]*Host
	for i, address := range []string{from, to} {
		name, _, _ := net.SplitHostPort(address) // connect reports the error
		ip, err := n.lookup(name)
		if err != nil {
			return n.Latency
		}
		ends[i] = n.host(ip)
	}
	return ends[0].pathTo(ends[1]).Delay
}
