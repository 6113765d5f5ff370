package planner

import (
	"slices"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

func (l Layout) replicas() (n int) {
	for _, replicas := range l {
		n += replicas
	}
	return n
}

// TestForSites: what f compromised replicas take at so many sites, as in closed form:
// k = max(f+3, (3f+S+1)/(S-2) rounded up), and as the field has found it by hand.
func TestForSites(t *testing.T) {
	t.Parallel()
	known := map[[2]int]Layout{
		{1, 3}: {6, 6, 6}, {1, 4}: {3, 3, 3, 3}, {1, 5}: {3, 3, 2, 2, 2},
		{2, 3}: {9, 9, 9}, {2, 4}: {5, 5, 5, 4}, {2, 5}: {4, 4, 3, 3, 3},
	}
	for f := 1; f <= 3; f++ {
		for sites := 3; sites <= 5; sites++ {
			g, l, err := ForSites(f, sites)
			if err != nil {
				t.Fatal(err)
			}
			k := max(f+3, (3*f+sites+1+sites-3)/(sites-2))
			if g != group.MustNew(f, k) {
				t.Errorf("f = %d at %d sites takes %v, want k = %d", f, sites, g, k)
			}
			if want := known[[2]int{f, sites}]; want != nil && !slices.Equal(l, want) {
				t.Errorf("f = %d at %d sites: %v, want %v", f, sites, l, want)
			}
			for i, replicas := range l {
				if replicas > k-1 || i < 2 && replicas < f+2 {
					t.Errorf("f = %d at %d sites: %v has a site of %d", f, sites, l, replicas)
				}
			}
			if l.replicas() != g.N() {
				t.Errorf("%v has %d replicas, %v", l, l.replicas(), g)
			}
			want := f + 2 + (f+1)/(sites-1)
			if f == 2 && sites == 5 {
				want++ // four of 17 replicas cannot all be five apart
			}
			if _, got := l.Stripe(g); got != want {
				t.Errorf("f = %d at %d sites: %d leaders in a row can be bad, want %d", f, sites, got, want)
			}
		}
	}
}

// TestSurvives: layouts of which it is known what they survive.
func TestSurvives(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		layout   Layout
		f, k     int
		want     string // for each of Worsts
		controls bool
	}{
		{Layout{4}, 1, 0, "+-----", false},
		{Layout{6}, 1, 1, "++----", false},
		{Layout{6, 6}, 1, 4, "++----", true}, // one of two sites always has half of them
		{Layout{2, 2, 2}, 1, 1, "+++---", false},
		{Layout{4, 4, 4}, 1, 4, "+++++-", true},
		{Layout{2, 2, 2, 2}, 1, 2, "+++++-", false},
		{Layout{3, 3, 3, 3}, 1, 4, "++++++", true},
		{Layout{3, 3, 2, 2, 2}, 1, 4, "++++++", true},
		{Layout{6, 6, 6}, 1, 7, "++++++", true},
		{Layout{2, 2, 2, 2, 2}, 1, 3, "++++++", false},
	} {
		g, got := group.MustNew(c.f, c.k), ""
		for _, w := range Worsts() {
			if c.layout.Survives(g, w) {
				got += "+"
			} else {
				got += "-"
			}
		}
		if got != c.want || c.layout.Controls(g) != c.controls {
			t.Errorf("%v with %v: %s, want %s; control centres: %v", c.layout, g, got, c.want, !c.controls)
		}
	}
}

// TestClientSites: a client of a plant that is run from two centres needs more than those, unless sites are
// large.
func TestClientSites(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		layout  Layout
		f, want int
	}{
		{Layout{3, 3, 3, 3}, 1, 3}, {Layout{6, 6, 6}, 1, 2}, {Layout{5, 5, 5, 4}, 2, 3},
		{Layout{1, 1, 1, 1}, 1, 0},
	} {
		for _, g := range Groups(c.layout.replicas()) {
			if got := c.layout.ClientSites(g); g.F() == c.f && got != c.want {
				t.Errorf("%v with f = %d: clients reach %d sites, want %d", c.layout, c.f, got, c.want)
			}
		}
	}
}

// TestStripe: everybody is somewhere, once, and leaders who follow each other are at different sites.
func TestStripe(t *testing.T) {
	t.Parallel()
	for _, l := range []Layout{{6, 6, 6}, {3, 3, 3, 3}, {3, 3, 2, 2, 2}, {2, 4, 5, 1}} {
		g := Groups(l.replicas())[0]
		at, _ := l.Stripe(g)
		var all []group.ID
		for i, ids := range at {
			if len(ids) != l[i] {
				t.Errorf("%v: site %d has %v", l, i+1, ids)
			}
			for _, id := range ids {
				if next := g.Leader(uint64(id) + 1); slices.Contains(ids, next) {
					t.Errorf("%v: %v follows %v at one site", l, next, id)
				}
			}
			all = append(all, ids...)
		}
		slices.Sort(all)
		if all = slices.Compact(all); len(all) != g.N() || all[0] != 1 || int(all[len(all)-1]) != g.N() {
			t.Errorf("%v: %v", l, at)
		}
	}
}

// TestImpossibleSites: what no cluster can have is said.
func TestImpossibleSites(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]int{{1, 0}, {1, 2}, {8, 3}, {21, 4}, {1, 100}} {
		if g, l, err := ForSites(c[0], c[1]); err == nil {
			t.Errorf("f = %d at %d sites: %v %v", c[0], c[1], g, l)
		}
	}
	if l := Spread(group.MustNew(1, 0), 4); !slices.Equal(l, Layout{1, 1, 1, 1}) {
		t.Errorf("four replicas at four sites: %v", l)
	}
}
