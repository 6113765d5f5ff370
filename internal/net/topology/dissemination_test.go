package topology

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestDissemination: without trouble at an end it is two paths; with it, a message arrives over any link there
// that flooding would use.
func TestDissemination(t *testing.T) {
	if testing.Short() {
		t.Skip("rapid draws too few cases under -short for the count below: make test-all runs it")
	}
	t.Parallel()
	rich := 0
	rapid.Check(t, func(t *rapid.T) {
		top := random(t, 9)
		from, to := ends(t, top)
		g := top.Graph()
		for i := range top.Links {
			if l := &top.Links[i]; rapid.IntRange(0, 5).Draw(t, "trouble") == 0 {
				g.worsen(l, l.Least+2*troubleLeast)
			}
		}
		way := g.Dissemination([]int{from}, []int{to})
		two, paths := g.Paths([]int{from}, []int{to}, 2)
		if way.Union(two) != way || paths == 0 && way != Flood {
			t.Fatalf("%x is less than two paths, %x", way, two)
		}
		if paths == 0 {
			return
		}
		for _, end := range []int{from, to} {
			if !g.troubled([]int{end}) {
				continue
			}
			rich++
			for _, near := range top.Neighbours(end) {
				got := arrivesBy(top, way, from, to, end, near)
				if want := arrivesBy(top, Flood, from, to, end, near); got != want {
					t.Fatalf("over the link between %d and %d it arrives: %t, want %t", end, near, got, want)
				}
			}
		}
		if !g.troubled([]int{from}) && !g.troubled([]int{to}) && way != two {
			t.Fatalf("without trouble it is %x, want two paths, %x", way, two)
		}
	})
	if rich < 20 {
		t.Errorf("only %d ends were in trouble", rich)
	}
}

// arrivesBy reports whether a message arrives if all links of one end are cut but one.
func arrivesBy(top *Topology, way Mask, from, to, end, near int) bool {
	cut := *top
	cut.Links = slices.DeleteFunc(slices.Clone(top.Links), func(l Link) bool {
		return (l.A == end || l.B == end) && l.A != near && l.B != near
	})
	return reached(&cut, way, []int{from}, func(int) bool { return false })[to]
}

// TestDisseminationOfSites: four sites with two nodes each. If the lines of a site are bad, all are used;
// otherwise two.
func TestDisseminationOfSites(t *testing.T) {
	t.Parallel()
	top := ring(8)
	g := top.Graph()
	count := func() (n int) {
		for range g.Dissemination([]int{1, 2}, []int{5, 6}).Links() {
			n++
		}
		return n
	}
	if n := count(); n != 4 {
		t.Errorf("%d links are used, want two paths over two each", n)
	}
	g.worsen(top.Link(1, 8), 50e6)
	g.worsen(top.Link(2, 3), 50e6)
	if n := count(); n < 8 {
		t.Errorf("%d links are used though the source is in trouble", n)
	}
	for i := range top.Links {
		g.worsen(&top.Links[i], 60e6)
	}
	if n := count(); n != 4 {
		t.Errorf("%d links are used though all nodes have too much to do", n)
	}
}
