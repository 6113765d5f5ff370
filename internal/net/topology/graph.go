package topology

import "time"

// Graph is how the links of a network are now: a weight for each that is up, equal in both directions.
type Graph struct {
	nodes []int // ids, ascending
	// weight is that of the link between two nodes; 0 if there is none, or it is down.
	weight  [MaxNodes + 1][MaxNodes + 1]time.Duration
	trouble [MaxNodes + 1][MaxNodes + 1]bool // a link is down, or worse than it should be
}

// Graph returns the network at its best: every link is up, and has its least weight.
func (t *Topology) Graph() *Graph {
	g := &Graph{}
	for _, n := range t.Nodes {
		g.nodes = append(g.nodes, n.ID)
	}
	for _, l := range t.Links {
		g.weight[l.A][l.B], g.weight[l.B][l.A] = l.Least, l.Least
	}
	return g
}

// worsen takes what one end says about a link: its weight, 0 if it is down. Nobody can make a link better.
func (g *Graph) worsen(l *Link, weight time.Duration) {
	now := &g.weight[l.A][l.B]
	if *now == 0 {
		return
	}
	if weight == 0 || weight > *now {
		*now = weight
	}
	g.weight[l.B][l.A] = *now
	g.trouble[l.A][l.B] = *now == 0 || l.trouble(*now)
	g.trouble[l.B][l.A] = g.trouble[l.A][l.B]
}
