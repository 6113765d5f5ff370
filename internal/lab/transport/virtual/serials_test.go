package virtual

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestChangeOfTopology: nodes get a new topology one after the other, which has another node, and some other links. The
// others speak to each other all the time, and when half of the nodes have it the new node is heard by them.
func TestChangeOfTopology(t *testing.T) {
	t.Parallel()
	all := ring(8, 0, 10*time.Millisecond, 2)
	without := func(serial uint32, node int, links ...[2]int) *topology.Topology {
		top := *all
		top.Serial = serial
		top.Nodes = slices.DeleteFunc(slices.Clone(all.Nodes), func(n topology.Node) bool { return n.ID == node })
		top.Links = slices.DeleteFunc(slices.Clone(all.Links), func(l topology.Link) bool {
			return l.A == node || l.B == node || slices.Contains(links, [2]int{l.A, l.B})
		})
		return &top
	}
	last, next := without(1, 8, [2]int{3, 5}), without(2, 0, [2]int{2, 4}, [2]int{4, 5})
	serials := map[int]*topology.Topology{8: next}
	for id := 1; id <= 7; id++ {
		serials[id] = last
	}
	r := quiet(t, all, Options{Serials: serials, Paths: [wire.Classes]int{2, 0, 2, 2}})
	lost := 0
	for _, id := range []int{2, 7, 3, 6, 5} { // 1 and 4 keep the last one
		if err := r.Renew(id, next); err != nil {
			t.Fatal(err)
		}
		r.Attach(id, group.SetOf(group.ID(id)))
		for range 100 {
			number, _ := r.say(1, group.SetOf(4), wire.Timely, 100)
			flood, _ := r.say(4, group.SetOf(1), wire.Bounded, 100)
			r.Run(r.Now().Add(100 * time.Millisecond))
			if len(r.got[number]) != 1 || len(r.got[flood]) != 1 {
				lost++
			}
		}
	}
	if lost > 0 {
		t.Errorf("%d times something was lost on two ways while nodes changed one by one", lost)
	}
	for _, c := range []struct {
		from, to int
		hears    bool
	}{{8, 2, true}, {8, 5, true}, {3, 8, true}, {8, 4, false}, {1, 8, false}, {4, 7, true}, {2, 4, true}} {
		number, _ := r.say(c.from, group.SetOf(group.ID(c.to)), wire.Timely, 100)
		r.Run(r.Now().Add(time.Second))
		if got := len(r.got[number]) == 1; got != c.hears {
			t.Errorf("node %d hears node %d: %t, want %t", c.to, c.from, got, c.hears)
		}
	}
}
