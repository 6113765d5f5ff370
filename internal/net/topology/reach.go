package topology

import "time"

// Reach is how well two sites are connected, while all links are as good as they can be.
type Reach struct {
	From, To string
	Latency  time.Duration // of the shortest path; 0 if there is none
	Paths    int           // that share no node, also not at their ends
}

// Reaches are all pairs of sites.
func (t *Topology) Reaches() (all []Reach) {
	g := t.Graph()
	for i, a := range t.Sites {
		for _, b := range t.Sites[i+1:] {
			from, to := t.NodesOf(a.Name), t.NodesOf(b.Name)
			way, _ := g.Paths(from, to, 1)
			r := Reach{From: a.Name, To: b.Name}
			for x, y := range way.Links() {
				r.Latency += g.weight[x][y]
			}
			r.Paths = g.apart(from, to)
			all = append(all, r)
		}
	}
	return all
}

// apart is how many paths between two sites share no node at all.
func (g *Graph) apart(from, to []int) int {
	f := newFlow(g, from, to)
	for i := range f.arcs {
		if f.arcs[i].cost == meeting {
			f.arcs[i].room = 0
		}
	}
	paths := 0
	for f.augment() {
		paths++
	}
	return paths
}
