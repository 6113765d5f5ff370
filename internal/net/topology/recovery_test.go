package topology

import (
	"testing"
	"time"
)

// TestRestartedNodeIsHeard: a node that begins with number 1 again learns from its neighbours where it was.
func TestRestartedNodeIsHeard(t *testing.T) {
	t.Parallel()
	r := newRig(t, ring(6))
	r.nodes[1].Down(r.now, 2)
	r.run(10 * time.Minute)
	r.start(1)
	r.join(1)
	r.nodes[1].Measure(r.now, 3, 50*time.Millisecond, 0)
	r.run(3 * statusEvery)
	for id, s := range r.nodes {
		if g := s.Graph(r.now); g.weight[1][3] != 50*time.Millisecond || g.weight[1][2] != 10*time.Millisecond {
			t.Errorf("node %d sees %v and %v", id, g.weight[1][3], g.weight[1][2])
		}
	}
}

// TestRecoveredNodeIsHeard: whatever a node signs while it is compromised, and even if a neighbour says it
// again and again afterwards, everyone who has been there all along hears the node once it is clean.
func TestRecoveredNodeIsHeard(t *testing.T) {
	t.Parallel()
	for name, number := range map[string]uint64{"a little": 1000, "much": statusJump, "everything": 1<<64 - 1} {
		r := newRig(t, ring(6))
		r.nodes[1].Down(r.now, 2)
		r.run(time.Minute)
		lie := status{node: 1, number: number, links: []report{{2, 0}, {3, 0}, {5, 0}, {6, 0}}}
		text := lie.encode(r.top.Network, r.keys[1])
		r.flood(1, 0, text)
		r.run(statusEvery)
		r.start(1)
		r.join(1)
		for range 10 {
			r.nodes[1].Measure(r.now, 3, 50*time.Millisecond, 0)
			r.run(statusEvery)
			r.send(2, 1, text)
			r.flood(2, 1, text)
		}
		for id, s := range r.nodes {
			if g := s.Graph(r.now); g.weight[1][3] != 50*time.Millisecond || g.weight[1][5] == 0 {
				t.Errorf("%s: node %d sees %v and %v", name, id, g.weight[1][3], g.weight[1][5])
			}
		}
	}
}

// TestSplitNetwork: what was said while a part of the network was cut off is heard when it is back, however
// long it was.
func TestSplitNetwork(t *testing.T) {
	t.Parallel()
	r := newRig(t, ring(6))
	r.nodes[1].Down(r.now, 2)
	r.run(time.Minute)
	for _, l := range r.top.Links {
		r.cut[[2]int{l.A, l.B}] = l.A <= 3 != (l.B <= 3)
	}
	r.run(20 * time.Minute)
	if r.nodes[5].Graph(r.now).weight[1][2] == 0 {
		t.Error("node 5 believes what it has not heard for long")
	}
	clear(r.cut)
	r.run(statusRefresh + time.Second)
	if r.nodes[5].Graph(r.now).weight[1][2] != 0 {
		t.Error("node 5 does not hear node 1")
	}
}
