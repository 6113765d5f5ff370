package topology

import (
	"math"
	"testing"
	"time"
)

// hear gives one node a status of node 1, which reports a weight for its link to node 2.
func (r *rig) hear(from, to int, number uint64, weight time.Duration) {
	s := status{node: 1, number: number, links: []report{{2, weight}}}
	if _, _, err := r.nodes[to].Hear(r.now, from, s.encode(r.top.Network, r.keys[1])); err != nil {
		r.t.Fatal(err)
	}
}

// One replaying neighbour does not delay the newest status. Several delay it by at most statusEvery.
func TestReplaysDisplaceNoStatus(t *testing.T) {
	t.Parallel()
	for delay, faulty := range map[time.Duration][]int{0: {2}, statusEvery: {2, 3}} {
		r := newRig(t, ring(5))
		for i := range 20 {
			r.hear(faulty[i%len(faulty)], 4, uint64(i+1), 0)
		}
		r.nodes[4].Graph(r.now)
		r.hear(5, 4, 100, time.Second)
		if got := r.nodes[4].Graph(r.now.Add(delay)).weight[1][2]; got != time.Second {
			t.Errorf("replays by %v: weight %v after %v", faulty, got, delay)
		}
	}
}

func TestOwnNumberStaysAcceptable(t *testing.T) {
	t.Parallel()
	r := newRig(t, ring(5))
	r.nodes[1].Down(r.now, 2)
	r.run(statusEvery)
	for step := uint64(1); step <= 4; step++ {
		r.hear(2, 1, step*statusJump/2, 0)
	}
	for from := 2; from <= 5; from++ {
		r.hear(from, 1, math.MaxUint64, 0)
	}
	r.nodes[1].Down(r.now, 3)
	r.run(statusEvery)
	if r.nodes[4].Graph(r.now).weight[1][3] != 0 {
		t.Errorf("node 4 does not accept status %d", r.nodes[1].own.number)
	}
}
