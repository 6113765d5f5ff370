package topology

import (
	"crypto/ed25519"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

const (
	// MaxNodes is how many nodes a network may have, and the largest id of one.
	MaxNodes = 64
	// maxAddresses is how many addresses a node may have: it listens at one, and links go there.
	maxAddresses = 1
	// MaxWeight is the largest weight that a link may have.
	MaxWeight = 10 * time.Second
)

// Topology is all that a network may ever be: no other node belongs to it, no other link exists, and no link is
// shorter. It does not change but for signatures.
type Topology struct {
	Name       string   // for people
	Network    [32]byte // random; signatures of one network mean nothing in another
	Serial     uint32   // number of this topology of the network, from 1
	Sites      []Site   // by ascending name
	Nodes      []Node   // by ascending id
	Links      []Link   // by ascending A, then B
	Signatures reconfig.Signatures
}

// Site is a place with replicas and nodes.
type Site struct {
	Name     string
	Replicas []int // ids of the replicas that its nodes speak for, ascending
}

// Node is one member of the network.
type Node struct {
	ID        int // 1..MaxNodes
	Site      string
	Addresses []string // host:port; one
	PublicKey ed25519.PublicKey
}

// Link joins two nodes.
type Link struct {
	A, B  int           // ids of its nodes; A is the smaller
	Least time.Duration // least weight: the latency of one direction, if nothing is in the way
	Rate  int64         // bits/s in each direction; 0 if nothing is known
}

// Node returns the node with this id; nil if there is none.
func (t *Topology) Node(id int) *Node {
	i, ok := slices.BinarySearchFunc(t.Nodes, id, func(n Node, id int) int { return n.ID - id })
	if !ok {
		return nil
	}
	return &t.Nodes[i]
}

// Link returns the link between two nodes, in either order; nil if there is none.
func (t *Topology) Link(a, b int) *Link {
	i, ok := slices.BinarySearchFunc(t.Links, Link{A: min(a, b), B: max(a, b)}, compareLinks)
	if !ok {
		return nil
	}
	return &t.Links[i]
}

func compareLinks(x, y Link) int {
	if x.A != y.A {
		return x.A - y.A
	}
	return x.B - y.B
}

// Neighbours are the nodes that a node has a link to, ascending.
func (t *Topology) Neighbours(id int) []int {
	var all []int
	for _, l := range t.Links {
		switch id {
		case l.A:
			all = append(all, l.B)
		case l.B:
			all = append(all, l.A)
		}
	}
	slices.Sort(all)
	return all
}

// Site returns the site of this name; nil if there is none.
func (t *Topology) Site(name string) *Site {
	i := slices.IndexFunc(t.Sites, func(s Site) bool { return s.Name == name })
	if i < 0 {
		return nil
	}
	return &t.Sites[i]
}

// NodesOf are the ids of the nodes at a site, ascending.
func (t *Topology) NodesOf(site string) []int {
	var all []int
	for _, n := range t.Nodes {
		if n.Site == site {
			all = append(all, n.ID)
		}
	}
	return all
}

// SiteOf returns the site of a replica; nil if it is at none.
func (t *Topology) SiteOf(replica int) *Site {
	i := slices.IndexFunc(t.Sites, func(s Site) bool { return slices.Contains(s.Replicas, replica) })
	if i < 0 {
		return nil
	}
	return &t.Sites[i]
}
