package mesh

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/health"
)

// narrow is the peers to which large packets get lost.
type narrow struct {
	mu    sync.Mutex
	peers []int
}

// passes notes, when a handshake with a peer has ended, whether that took small packets.
func (m *Mesh) passes(peer int, raw net.Conn) {
	n := &m.narrow
	n.mu.Lock()
	defer n.mu.Unlock()
	at, known := slices.BinarySearch(n.peers, peer)
	switch is := address.Narrow(raw); {
	case is && !known:
		n.peers = slices.Insert(n.peers, at, peer)
	case !is && known:
		n.peers = slices.Delete(n.peers, at, at+1)
	}
	if len(n.peers) == 0 {
		m.o.Troubles.End(health.Path)
		return
	}
	names := make([]string, len(n.peers))
	for i, id := range n.peers {
		names[i] = fmt.Sprintf("r%d", id)
	}
	m.o.Troubles.Begin(health.Path, fmt.Sprintf("large packets to %s are dropped without an ICMP error: connections "+
		"use small packets and take a few seconds longer to start; lower the interface MTU to the path MTU, or allow ICMP",
		strings.Join(names, ", ")))
}
