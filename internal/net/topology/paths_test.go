package topology

import (
	"math/bits"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// random is a topology of 2 to most nodes, whose ids are anything, at sites of one or two nodes.
func random(t *rapid.T, most int) *Topology {
	ids := rapid.SliceOfNDistinct(rapid.IntRange(1, MaxNodes), 2, most, rapid.ID[int]).Draw(t, "nodes")
	slices.Sort(ids)
	top := &Topology{Name: "random", Serial: 1}
	for i, id := range ids {
		site := string(rune('a' + i/2))
		if i%2 == 0 {
			top.Sites = append(top.Sites, Site{Name: site})
		}
		top.Nodes = append(top.Nodes, Node{ID: id, Site: site})
		for _, other := range ids[:i] {
			if rapid.IntRange(0, 9).Draw(t, "link") < 6 {
				least := time.Duration(rapid.IntRange(1, 20).Draw(t, "weight")) * time.Millisecond
				top.Links = append(top.Links, Link{A: other, B: id, Least: least})
			}
		}
	}
	slices.SortFunc(top.Links, compareLinks)
	return top
}

// reached are the nodes that a message gets to on its way, if nodes that lie pass nothing on.
func reached(top *Topology, way Mask, from []int, lies func(int) bool) map[int]bool {
	got := map[int]bool{}
	next := slices.Clone(from)
	for len(next) > 0 {
		at := next[0]
		next = next[1:]
		if got[at] {
			continue
		}
		got[at] = true
		for _, to := range top.Neighbours(at) {
			if !lies(at) && way.Has(at, to) {
				next = append(next, to)
			}
		}
	}
	return got
}

// ends draws two different nodes.
func ends(t *rapid.T, top *Topology) (from, to int) {
	i := rapid.IntRange(0, len(top.Nodes)-1).Draw(t, "from")
	j := rapid.IntRange(1, len(top.Nodes)-1).Draw(t, "to")
	return top.Nodes[i].ID, top.Nodes[(i+j)%len(top.Nodes)].ID
}

// TestFlooding: a message that floods arrives whenever a path of correct nodes exists.
func TestFlooding(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		top := random(t, 12)
		from, to := ends(t, top)
		liars := rapid.Uint64().Draw(t, "liars")
		lies := func(id int) bool { return id != from && id != to && liars>>(id%64)&1 == 1 }
		distance := distances(top, lies)
		if got := reached(top, Flood, []int{from}, lies)[to]; got != (distance[from][to] < never) {
			t.Fatalf("arrives: %t, distance over correct nodes: %v", got, distance[from][to])
		}
	})
}

const never = time.Hour

// distances are those between all nodes without the liars (Floyd and Warshall).
func distances(top *Topology, lies func(int) bool) (d [MaxNodes + 1][MaxNodes + 1]time.Duration) {
	for _, a := range top.Nodes {
		for _, b := range top.Nodes {
			if l := top.Link(a.ID, b.ID); l != nil && a.ID != b.ID {
				d[a.ID][b.ID] = l.Least
			} else if a.ID != b.ID {
				d[a.ID][b.ID] = never
			}
		}
	}
	for _, v := range top.Nodes {
		for _, a := range top.Nodes {
			for _, b := range top.Nodes {
				if by := d[a.ID][v.ID] + d[v.ID][b.ID]; !lies(v.ID) && by < d[a.ID][b.ID] {
					d[a.ID][b.ID] = by
				}
			}
		}
	}
	return d
}

// TestPathsAreDisjoint: a message over k paths arrives whenever fewer than k nodes lie, whichever they are.
func TestPathsAreDisjoint(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		top := random(t, 10)
		from, to := ends(t, top)
		way, paths := top.Graph().Paths([]int{from}, []int{to}, rapid.IntRange(1, 4).Draw(t, "k"))
		if paths == 0 {
			if way != Flood {
				t.Fatalf("without a path the way is %x", way)
			}
			return
		}
		everyone(top, func(set uint64, lies func(int) bool) {
			if lies(from) || lies(to) || bits.OnesCount64(set) >= paths {
				return
			}
			if !reached(top, way, []int{from}, lies)[to] {
				t.Fatalf("%d paths, and it does not arrive if %b lie", paths, set)
			}
		})
	})
}

// everyone calls do for every set of nodes.
func everyone(top *Topology, do func(set uint64, in func(id int) bool)) {
	for set := range uint64(1) << len(top.Nodes) {
		do(set, func(id int) bool {
			i := slices.IndexFunc(top.Nodes, func(n Node) bool { return n.ID == id })
			return set>>i&1 == 1
		})
	}
}

// TestPathsAreBest: there are as many paths as there can be, and no others are shorter together.
func TestPathsAreBest(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		top := random(t, 6)
		from, to := ends(t, top)
		k := rapid.IntRange(1, 3).Draw(t, "k")
		way, paths := top.Graph().Paths([]int{from}, []int{to}, k)
		want, least := best(top, simple(top, []int{from}, to), k)
		if sum := weight(top, way); paths != want || sum != least {
			t.Fatalf("%d paths of %v, want %d of %v", paths, sum, want, least)
		}
	})
}

// weight is that of all links on a way. Links that the topology does not have would stop the test.
func weight(top *Topology, way Mask) (sum time.Duration) {
	for a, b := range way.Links() {
		sum += top.Link(a, b).Least
	}
	return sum
}

// simple are all paths to a node that begin with a path.
func simple(top *Topology, path []int, to int) (all [][]int) {
	for _, next := range top.Neighbours(path[len(path)-1]) {
		if next == to {
			all = append(all, append(slices.Clone(path), to))
		} else if !slices.Contains(path, next) {
			all = append(all, simple(top, append(slices.Clone(path), next), to)...)
		}
	}
	return all
}

// best is how many of the paths, at most k, can be taken without sharing a node, and how short those are
// together.
func best(top *Topology, paths [][]int, k int) (most int, least time.Duration) {
	if k == 0 {
		return 0, 0
	}
	for i, p := range paths {
		apart := slices.DeleteFunc(slices.Clone(paths[i+1:]), func(q []int) bool {
			shared := len(p) == 2 && len(q) == 2
			for _, v := range p[1 : len(p)-1] {
				shared = shared || slices.Contains(q, v)
			}
			return shared
		})
		n, sum := best(top, apart, k-1)
		for j := range p[1:] {
			sum += top.Link(p[j], p[j+1]).Least
		}
		if n+1 > most || n+1 == most && sum < least {
			most, least = n+1, sum
		}
	}
	return most, least
}

// TestPathsOfSites: if k correct nodes at each end let a message of a site survive k-1 liars anywhere, also at
// its ends, the way over k paths does.
func TestPathsOfSites(t *testing.T) {
	if testing.Short() {
		t.Skip("rapid draws too few cases under -short for the count below: make test-all runs it")
	}
	t.Parallel()
	survived := 0
	rapid.Check(t, func(t *rapid.T) {
		top := random(t, 9)
		if len(top.Sites) < 2 {
			return
		}
		i := rapid.IntRange(0, len(top.Sites)-1).Draw(t, "from")
		j := rapid.IntRange(1, len(top.Sites)-1).Draw(t, "to")
		from, to := top.NodesOf(top.Sites[i].Name), top.NodesOf(top.Sites[(i+j)%len(top.Sites)].Name)
		way, paths := top.Graph().Paths(from, to, 2)
		arrives := func(way Mask, lies func(int) bool) bool {
			got := reached(top, way, slices.DeleteFunc(slices.Clone(from), lies), lies)
			return slices.ContainsFunc(to, func(id int) bool { return got[id] && !lies(id) })
		}
		can, does := true, true
		everyone(top, func(set uint64, lies func(int) bool) {
			if bits.OnesCount64(set) < 2 {
				can = can && arrives(Flood, lies)
				does = does && arrives(way, lies)
			}
		})
		if can != does {
			t.Fatalf("flooding survives any liar: %t, %d paths: %t", can, paths, does)
		}
		if can {
			survived++
		}
	})
	if survived < 10 {
		t.Errorf("only %d topologies could survive a liar", survived)
	}
}
