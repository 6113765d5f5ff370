package overlay

import (
	"bytes"
	"fmt"
	"log/slog"
	"time"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// topologyFrame is the first byte of a frame with a topology, which nodes give to neighbours with an older one.
// Frames of package relay begin with others.
const topologyFrame = 0xff

const (
	// readEvery is how often a node reads a topology that a neighbour has sent. After one that takes long to
	// read, it rests for readRest times as long: neighbours cannot keep a processor busy.
	readEvery = time.Second
	readRest  = 10
	// offerEvery is how often a neighbour with an older topology gets the newer one.
	offerEvery = 10 * time.Second
)

// renewal is how a node gets a newer topology, and passes its own on. The node's mu guards it.
type renewal struct {
	frame []byte                               // with the node's own topology
	owed  group.Set                            // neighbours that are to get it
	again [topology.MaxNodes + 1]clock.Instant // when a neighbour may get it again
	texts [topology.MaxNodes + 1][]byte        // by neighbour: what it has sent, and nobody has read
	last  int                                  // whose was read last
}

// offer finds neighbours that have an older topology. The caller holds mu.
func (n *Node) offer(now clock.Instant, r *relay.Relay) {
	for id := range n.up.All() {
		serial, again := r.Serial(int(id)), &n.renewal.again[id]
		if serial > 0 && serial < n.o.Topology.Serial && now >= *again {
			*again = now.Add(offerEvery)
			n.renewal.owed, n.roused = n.renewal.owed.With(id), n.roused.With(id)
		}
	}
}

// owes reports whether a neighbour is to get the topology in this class. The caller holds mu.
func (n *Node) owes(peer int, c transport.Class) bool {
	return c == transport.Recon && n.renewal.owed.Has(group.ID(peer))
}

// give is the frame for a neighbour that is to get the topology. The caller holds mu.
func (n *Node) give(peer int) []byte {
	n.renewal.owed = n.renewal.owed.Without(group.ID(peer))
	n.topology()
	return n.renewal.frame
}

// topology is the text of the node's own. The caller holds mu.
func (n *Node) topology() []byte {
	if n.renewal.frame == nil {
		n.renewal.frame = append([]byte{topologyFrame}, n.o.Topology.Encode()...)
	}
	return n.renewal.frame[1:]
}

// take keeps a topology that a neighbour has sent until it is read.
func (n *Node) take(from int, text []byte) {
	if n.o.Renew == nil || len(text) > topology.MaxFile {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.renewal.texts[from] = bytes.Clone(text)
}

// next is a topology that has come, from neighbours in turn; nil if there is none.
func (n *Node) next() []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := &n.renewal
	for range r.texts {
		r.last = (r.last + 1) % len(r.texts)
		if text := r.texts[r.last]; text != nil {
			r.texts[r.last] = nil
			return text
		}
	}
	return nil
}

// renewLoop reads the topologies that neighbours send, few of them, as that takes long. Whoever owns the node
// is told of a newer one.
func (n *Node) renewLoop() {
	tick := time.NewTicker(readEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-n.ctx.Done():
			return
		}
		text := n.next()
		if text == nil {
			continue
		}
		began := time.Now()
		t, err := n.newer(text)
		tick.Reset(max(readEvery, readRest*time.Since(began)))
		if err != nil {
			n.log.Warn("rejected a topology from a neighbour",
				slog.Int("node", n.renewal.last), slog.String("cause", fmt.Sprintf("%.500s", err)))
		}
		if t != nil {
			n.o.Renew(t)
		}
	}
}

// newer reads a topology; nil if it is not newer than that of the node.
func (n *Node) newer(text []byte) (*topology.Topology, error) {
	t, err := topology.ParseSigned("topology of a neighbour", text, n.o.Operators)
	if err != nil {
		return nil, err
	}
	if err := t.Follows(n.o.Topology); err != nil || t.Serial == n.o.Topology.Serial {
		return nil, err
	}
	if v := t.Node(n.o.Self); v == nil || !v.PublicKey.Equal(n.o.Topology.Node(n.o.Self).PublicKey) {
		return nil, fmt.Errorf("serial %d has no node %d with this node's key: the node keeps its topology, and nodes "+
			"with the new one will not connect to it", t.Serial, n.o.Self)
	}
	return t, nil
}
