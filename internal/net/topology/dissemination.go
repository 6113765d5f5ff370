package topology

import (
	"slices"
	"time"
)

// Dissemination returns a way for messages that have to be in time although links lose or delay packets (Babay
// et al., ICDCS 2017): two paths that share no node, and where the links of an end are in trouble, every link
// of that end. from and to are the ids of the sites' nodes. It is Flood if there is no path.
//
// Two paths are enough for trouble in the middle: the weights lead them around it. At an end there is no way
// around.
func (g *Graph) Dissemination(from, to []int) Mask {
	way, paths := g.Paths(from, to, 2)
	if paths == 0 {
		return Flood
	}
	links := slices.Collect(pairs(way))
	if g.troubled(from) {
		links = g.spread(links, from, false)
	}
	if g.troubled(to) {
		links = g.spread(links, to, true)
	}
	return maskOf(links)
}

// pairs are the links of a mask.
func pairs(m Mask) func(func([2]int) bool) {
	return func(yield func([2]int) bool) {
		for from, to := range m.Links() {
			if !yield([2]int{from, to}) {
				return
			}
		}
	}
}

// troubled reports whether two links of a site are in trouble, or all but one. If most links elsewhere are,
// too, the nodes have too much to do: more copies would only make it worse.
func (g *Graph) troubled(site []int) bool {
	bad, good, elsewhere := 0, 0, 0
	for i, a := range g.nodes {
		for _, b := range g.nodes[:i] {
			sides := 0
			for _, end := range site {
				if end == a || end == b {
					sides++
				}
			}
			switch {
			case sides == 0 && g.trouble[a][b]:
				elsewhere++
			case sides == 0 && g.weight[a][b] > 0:
				elsewhere--
			case sides == 1 && g.trouble[a][b]:
				bad++
			case sides == 1 && g.weight[a][b] > 0:
				good++
			}
		}
	}
	return elsewhere <= 0 && (bad >= 2 || bad == 1 && good <= 1)
}

// spread makes a message use every link of a site that is up: for each neighbour of the site, it adds the
// shortest path between that and what is on the way already. into says that messages go to the site, not away
// from it.
func (g *Graph) spread(links [][2]int, site []int, into bool) [][2]int {
	add := func(a, b int) {
		if into {
			a, b = b, a
		}
		links = append(links, [2]int{a, b})
	}
	for _, near := range g.nodes {
		ends := slices.DeleteFunc(slices.Clone(site), func(a int) bool { return g.weight[a][near] == 0 })
		if slices.Contains(site, near) || len(ends) == 0 {
			continue
		}
		path := g.join(near, links, site)
		if path == nil {
			continue
		}
		for _, a := range ends {
			add(a, near)
		}
		for i := range path[1:] {
			add(path[i], path[i+1])
		}
	}
	return links
}

// join is the shortest path from a node to one that is on a way already, around a site (Dijkstra); nil if there
// is none.
func (g *Graph) join(from int, links [][2]int, site []int) []int {
	var by [MaxNodes + 1]int // the node before each
	var distance [MaxNodes + 1]time.Duration
	distance[from] = 1 // above 0, which is unknown
	for left := slices.Clone(g.nodes); ; {
		i := -1
		for j, v := range left {
			if distance[v] > 0 && (i < 0 || distance[v] < distance[left[i]]) {
				i = j
			}
		}
		if i < 0 {
			return nil
		}
		at := left[i]
		left = slices.Delete(left, i, i+1)
		if slices.ContainsFunc(links, func(l [2]int) bool { return l[0] == at || l[1] == at }) {
			path := []int{at}
			for ; at != from; at = by[at] {
				path = append(path, by[at])
			}
			slices.Reverse(path)
			return path
		}
		for _, next := range left {
			far := distance[at] + g.weight[at][next]
			if g.weight[at][next] == 0 || slices.Contains(site, next) {
				continue
			}
			if distance[next] == 0 || far < distance[next] {
				distance[next], by[next] = far, at
			}
		}
	}
}
