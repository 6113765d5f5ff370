package topology

import (
	"math/bits"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// TestHalfChanged: while some nodes have the next topology and others the last one, flooding delivers whenever
// a path of links exists that both ends of each know, and k paths whenever fewer than k nodes lie, if both
// topologies have the paths.
func TestHalfChanged(t *testing.T) {
	if testing.Short() {
		t.Skip("rapid draws too few cases under -short for the count below: make test-all runs it")
	}
	t.Parallel()
	whole := 0
	rapid.Check(t, func(t *rapid.T) {
		last := random(t, 8)
		next := changed(t, last)
		from, to := ends(t, last)
		newer := rapid.Uint64().Draw(t, "newer")
		has := func(id int) *Topology {
			if newer>>(id%64)&1 == 1 {
				return next
			}
			return last
		}
		links := *last // those that work
		links.Links, links.Nodes = nil, slices.Clone(last.Nodes)
		for _, n := range next.Nodes {
			if last.Node(n.ID) == nil {
				links.Nodes = append(links.Nodes, n)
			}
		}
		for _, l := range slices.Concat(last.Links, next.Links) {
			if has(l.A).Link(l.A, l.B) != nil && has(l.B).Link(l.A, l.B) != nil {
				links.Links = append(links.Links, l)
			}
		}
		nobody := func(int) bool { return false }
		_, found := links.Graph().Paths([]int{from}, []int{to}, 1)
		if reached(&links, Flood, []int{from}, nobody)[to] != (found == 1) {
			t.Fatalf("flooding does not find what is there")
		}
		way, paths := has(from).Graph().Paths([]int{from}, []int{to}, 3)
		for a, b := range way.Links() {
			if last.Link(a, b) == nil || next.Link(a, b) == nil {
				return
			}
		}
		whole++
		everyone(last, func(set uint64, lies func(int) bool) {
			few := !lies(from) && !lies(to) && bits.OnesCount64(set) < paths
			if few && !reached(&links, way, []int{from}, lies)[to] {
				t.Fatalf("%d paths, and it does not arrive if %b lie", paths, set)
			}
		})
	})
	if whole < 20 {
		t.Errorf("only %d ways were in both topologies", whole)
	}
}

// changed is a topology with other links, and a node more or less.
func changed(t *rapid.T, last *Topology) *Topology {
	next := *last
	next.Serial++
	gone := func(Link) bool { return rapid.IntRange(0, 9).Draw(t, "gone") == 0 }
	next.Links = slices.DeleteFunc(slices.Clone(last.Links), gone)
	next.Nodes = slices.Clone(last.Nodes)
	if id := rapid.IntRange(1, MaxNodes).Draw(t, "another"); last.Node(id) == nil {
		for _, n := range last.Nodes {
			next.Links = append(next.Links, Link{A: min(id, n.ID), B: max(id, n.ID), Least: time.Millisecond})
		}
		next.Nodes = append(next.Nodes, Node{ID: id, Site: last.Nodes[0].Site})
	} else {
		next.Links = slices.DeleteFunc(next.Links, func(l Link) bool { return l.A == id || l.B == id })
		next.Nodes = slices.DeleteFunc(next.Nodes, func(n Node) bool { return n.ID == id })
	}
	next.sort()
	return &next
}
