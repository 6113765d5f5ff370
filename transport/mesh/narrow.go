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
	m.o.Troubles.Begin(health.Path, fmt.Sprintf("large packets get lost on the way to %s, and no message says so: "+
		"connections use small ones, and take some seconds longer to begin; set the MTU of this machine's network to what "+
		"the way takes, or let ICMP messages through", strings.Join(names, ", ")))
}
