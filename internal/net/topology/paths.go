package topology

import (
	"math"
	"slices"
	"time"
)

// MaxPaths is how many disjoint paths can be asked for.
const MaxPaths = 8

// Paths returns the way over k paths that share no node, from any node of a site to any node of another, and
// how many paths it has: fewer than k if the graph has no more, and Flood if it has none at all. Together the
// paths are as short as k such paths can be.
//
// from and to are the ids of the sites' nodes. If one of them has fewer than k, paths meet in those, as seldom
// as possible.
func (g *Graph) Paths(from, to []int, k int) (way Mask, paths int) {
	f := newFlow(g, from, to)
	for paths < min(k, MaxPaths) && f.augment() {
		paths++
	}
	return maskOf(f.links()), paths
}

// flow is a minimum-cost flow of whole paths. Every node has an entry and an exit, and between them an arc that
// one path fits through.
type flow struct {
	arcs []arc
	out  [2*MaxNodes + 4][]int // of each vertex: the arcs that leave it
}

// arc is one that a path can take. Arc i^1 is its opposite, over which a path can be taken back.
type arc struct {
	from, to int
	room     int // paths that still fit
	cost     time.Duration
}

// The vertices of a flow: those of node i are 2i and 2i+1.
const (
	source = 0
	sink   = 1
)

// meeting is what it costs if paths meet in a node at their ends: more than any detour.
const meeting = MaxNodes * MaxPaths * MaxWeight

func entry(node int) int { return 2 * node }
func exit(node int) int  { return 2*node + 1 }

func newFlow(g *Graph, from, to []int) *flow {
	f := &flow{}
	for _, a := range g.nodes {
		f.add(entry(a), exit(a), 1, 0)
		if slices.Contains(from, a) || slices.Contains(to, a) {
			f.add(entry(a), exit(a), MaxPaths-1, meeting)
		}
		if slices.Contains(from, a) {
			f.add(source, entry(a), MaxPaths, 0)
		}
		if slices.Contains(to, a) {
			f.add(exit(a), sink, MaxPaths, 0)
		}
		for _, b := range g.nodes {
			if w := g.weight[a][b]; w > 0 {
				f.add(exit(a), entry(b), 1, w)
			}
		}
	}
	return f
}

func (f *flow) add(from, to, room int, cost time.Duration) {
	f.out[from] = append(f.out[from], len(f.arcs))
	f.out[to] = append(f.out[to], len(f.arcs)+1)
	f.arcs = append(f.arcs, arc{from, to, room, cost}, arc{to, from, 0, -cost})
}

// augment adds one more path, the cheapest that there is (Bellman and Ford); false if there is none.
func (f *flow) augment() bool {
	var cost [len(f.out)]time.Duration
	var by [len(f.out)]int // the arc over which a vertex is reached
	for v := range cost {
		cost[v] = math.MaxInt64
	}
	cost[source] = 0
	for changed := true; changed; {
		changed = false
		for i, a := range f.arcs {
			if a.room > 0 && cost[a.from] != math.MaxInt64 && cost[a.from]+a.cost < cost[a.to] {
				cost[a.to], by[a.to] = cost[a.from]+a.cost, i
				changed = true
			}
		}
	}
	if cost[sink] == math.MaxInt64 {
		return false
	}
	for v := sink; v != source; v = f.arcs[by[v]].from {
		f.arcs[by[v]].room--
		f.arcs[by[v]^1].room++
	}
	return true
}

// links are the directed links that the flow takes.
func (f *flow) links() [][2]int {
	var all [][2]int
	for i := 0; i < len(f.arcs); i += 2 {
		a := f.arcs[i]
		if a.from > sink && a.to > sink && a.from/2 != a.to/2 && a.room == 0 {
			all = append(all, [2]int{a.from / 2, a.to / 2})
		}
	}
	return all
}
