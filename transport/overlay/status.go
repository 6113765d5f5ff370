package overlay

import (
	"time"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// Status is what people see of a node.
type Status struct {
	Node    int              `json:"node"`
	Epoch   uint64           `json:"epoch"`
	Serial  uint32           `json:"serial"` // of its topology
	Links   []transport.Peer `json:"links"`
	Here    []group.ID       `json:"attached"`
	Present []group.ID       `json:"present"`
	Counts  relay.Counts     `json:"counts"`

	Sources  []Source  `json:"sources"`  // who uses the links, and how much of that there was no room for
	Troubles []Trouble `json:"troubles"` // that nodes say they have with their links
	Muted    []int     `json:"muted"`    // neighbours that have passed on what is forged: they are not believed
}

// Source is copies of messages that a replica has sent by one of its nodes: each counts once for every link of this
// node. Those that must not be lost are not among them.
type Source struct {
	Replica group.ID `json:"replica"`
	Node    int      `json:"node"`
	Sent    uint64   `json:"sent"`
	Spared  uint64   `json:"spared"`  // the neighbour had it already
	Expired uint64   `json:"expired"` // they waited until they were worth nothing any more
	Dropped uint64   `json:"dropped"` // the source sends more than its share of the link
}

// Trouble is a link that is not as good as it can be, as one of its ends says.
type Trouble struct {
	By        int     `json:"by"`
	With      int     `json:"with"` // the other end
	Down      bool    `json:"down"`
	LatencyMS float64 `json:"latency_ms"` // of one direction; longer if the link loses packets
}

// Status is how a node is now.
func (n *Node) Status() Status {
	s := Status{Node: n.o.Self, Serial: n.o.Topology.Serial, Links: n.net.Peers(),
		Here: []group.ID{}, Present: []group.ID{}, Sources: []Source{}, Troubles: []Trouble{}}
	n.mu.Lock()
	defer n.mu.Unlock()
	now := n.clock.Now()
	s.Muted = append([]int{}, n.relay.Muted(now)...)
	for _, t := range n.relay.Troubles(now) {
		ms := float64(t.Latency) / float64(time.Millisecond)
		s.Troubles = append(s.Troubles, Trouble{t.By, t.With, t.Latency == 0, ms})
	}
	for _, x := range n.relay.Sources() {
		s.Sources = append(s.Sources, Source{x.Replica, x.Node, x.Sent, x.Spared, x.Expired, x.Dropped})
	}
	s.Epoch, s.Counts = n.relay.Epoch(), n.relay.Counts()
	for id := range n.relay.Present(now).All() {
		s.Present = append(s.Present, id)
		if n.clients[id] != nil {
			s.Here = append(s.Here, id)
		}
	}
	return s
}
