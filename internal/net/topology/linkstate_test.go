package topology

import (
	"bytes"
	"crypto/ed25519"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// rig is a network whose nodes tell each other how their links are, in no time.
type rig struct {
	t     *testing.T
	top   *Topology
	keys  map[int]ed25519.PrivateKey
	nodes map[int]*LinkState
	now   clock.Instant
	cut   map[[2]int]bool // links that carry nothing
	mute  map[int]bool    // nodes that pass nothing on
}

func newRig(t *testing.T, top *Topology) *rig {
	r := &rig{t: t, top: top, keys: map[int]ed25519.PrivateKey{}, nodes: map[int]*LinkState{},
		cut: map[[2]int]bool{}, mute: map[int]bool{}}
	for i := range top.Nodes {
		n := &top.Nodes[i]
		r.keys[n.ID] = ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(n.ID)}, 32))
		n.PublicKey = r.keys[n.ID].Public().(ed25519.PublicKey)
		r.start(n.ID)
	}
	return r
}

// start makes a node know nothing.
func (r *rig) start(id int) { r.nodes[id] = NewLinkState(r.top, id, r.keys[id]) }

func (r *rig) carries(a, b int) bool { return !r.cut[[2]int{min(a, b), max(a, b)}] }

// send brings a status to a neighbour, and whatever follows from it everywhere.
func (r *rig) send(from, to int, text []byte) {
	if text == nil || !r.carries(from, to) || r.mute[from] {
		return
	}
	pass, answer, err := r.nodes[to].Hear(r.now, from, text)
	if err != nil {
		r.t.Fatalf("node %d refuses what %d says: %v", to, from, err)
	}
	r.send(to, from, answer)
	r.flood(to, from, pass)
}

// flood brings a status to all neighbours of a node but one.
func (r *rig) flood(from, but int, text []byte) {
	for _, to := range r.top.Neighbours(from) {
		if to != but {
			r.send(from, to, text)
		}
	}
}

// run lets time pass.
func (r *rig) run(d time.Duration) {
	for end := r.now.Add(d); r.now < end; r.now = r.now.Add(time.Second) {
		for _, n := range r.top.Nodes {
			r.flood(n.ID, 0, r.nodes[n.ID].Say(r.now))
		}
	}
}

// join tells a node that has just started what its neighbours hold.
func (r *rig) join(id int) {
	for _, from := range r.top.Neighbours(id) {
		for _, text := range r.nodes[from].Held() {
			r.send(from, id, text)
		}
	}
}

// ring is a network of n nodes in a ring, each with links of 10 ms to its two neighbours and to the node after
// the next.
func ring(n int) *Topology {
	top := &Topology{Name: "ring", Network: [32]byte{1}, Serial: 1, Sites: []Site{{Name: "a"}}}
	for i := 1; i <= n; i++ {
		top.Nodes = append(top.Nodes, Node{ID: i, Site: "a"})
		for _, step := range []int{1, 2} {
			j := (i-1+step)%n + 1
			top.Links = append(top.Links, Link{A: min(i, j), B: max(i, j), Least: 10 * time.Millisecond})
		}
	}
	top.sort()
	return top
}

// TestEveryoneHears: whatever happens to links, all nodes see it soon, and only what has happened.
func TestEveryoneHears(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := newRig(t, ring(5+int(seed%3)))
		want := r.top.Graph()
		for _, l := range r.top.Links {
			end, other := l.A, l.B
			if random.IntN(2) == 0 {
				end, other = l.B, l.A
			}
			now := []time.Duration{0, 8e6, 13e6, 15e6, 40e6, 20e9}[random.IntN(6)]
			if now == 0 {
				r.nodes[end].Down(r.now, other)
			} else {
				r.nodes[end].Measure(r.now, other, now, 0)
			}
			if now != 8e6 && now != 13e6 {
				want.worsen(&l, min(now, MaxWeight))
			}
		}
		r.run(3 * time.Second)
		for id, s := range r.nodes {
			if got := s.Graph(r.now); got.weight != want.weight || got.trouble != want.trouble {
				t.Fatalf("seed %d: node %d sees\n%v, want\n%v", seed, id, got.weight, want.weight)
			}
		}
		for _, l := range r.top.Links {
			r.nodes[l.A].Measure(r.now, l.B, 0, 0)
			r.nodes[l.B].Measure(r.now, l.A, 0, 0)
		}
		r.run(calm + 2*statusEvery)
		for id, s := range r.nodes {
			if got := s.Graph(r.now); got.weight != r.top.Graph().weight {
				t.Fatalf("seed %d: all is well, and node %d sees %v", seed, id, got.weight)
			}
		}
	}
}

// TestLiarsHarmOnlyTheirLinks: whatever a node signs, no link is better than its least weight, and no link of
// two other nodes is different.
func TestLiarsHarmOnlyTheirLinks(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 0))
	r := newRig(t, ring(5))
	best := r.top.Graph()
	worse := 0
	for number := range uint64(40) {
		lie := status{node: 1, number: number + 1}
		for peer := 1; peer <= 7; peer++ {
			if random.IntN(2) == 0 {
				lie.links = append(lie.links, report{peer, time.Duration(random.IntN(30)) * time.Millisecond})
			}
		}
		r.flood(1, 0, lie.encode(r.top.Network, r.keys[1]))
		r.now = r.now.Add(statusEvery)
		for _, l := range r.top.Links {
			got := r.nodes[4].Graph(r.now).weight[l.A][l.B]
			if l.A != 1 && got != best.weight[l.A][l.B] || l.A == 1 && got != 0 && got < l.Least {
				t.Fatalf("the link between %d and %d has %v", l.A, l.B, got)
			}
			if got != l.Least {
				worse++
			}
		}
	}
	if worse < 50 {
		t.Errorf("only %d lies were heard", worse)
	}
}

// TestStatusesAreRefused: forged ones, those of another network, and broken ones.
func TestStatusesAreRefused(t *testing.T) {
	t.Parallel()
	r := newRig(t, ring(5))
	said := status{node: 1, number: 7, links: []report{{2, 0}, {3, 5e7}}}
	good := said.encode(r.top.Network, r.keys[1])
	long := bytes.Clone(good)
	long[9]++
	unsorted := status{node: 1, number: 7, links: []report{{3, 0}, {2, 0}}}
	stranger := status{node: 9, number: 7}
	for name, text := range map[string][]byte{
		"another network": said.encode([32]byte{2}, r.keys[1]),
		"another's":       said.encode(r.top.Network, r.keys[2]),
		"empty":           nil,
		"cut":             good[:len(good)-1],
		"longer":          append(bytes.Clone(good), 0),
		"more links":      long,
		"unsorted":        unsorted.encode(r.top.Network, r.keys[1]), "large": make([]byte, maxStatus+1),
		"stranger": stranger.encode(r.top.Network, r.keys[1]),
	} {
		if pass, answer, err := r.nodes[3].Hear(0, 2, text); err == nil || pass != nil || answer != nil {
			t.Errorf("%s is accepted", name)
		}
	}
	if pass, _, err := r.nodes[3].Hear(0, 2, good); err != nil || !bytes.Equal(pass, good) {
		t.Errorf("a good one is not: %v", err)
	}
	if pass, _, err := r.nodes[3].Hear(0, 4, good); err != nil || pass != nil {
		t.Errorf("it is passed on twice: %v", err)
	}
}

// TestFlappingIsSlow: a node that changes its mind all the time makes the others compute new ways every 5
// seconds.
func TestFlappingIsSlow(t *testing.T) {
	t.Parallel()
	r := newRig(t, ring(5))
	graphs, last := 0, r.nodes[4].Graph(0)
	const steps = 400
	for i := range uint64(steps) {
		flap := status{node: 1, number: i + 1, links: []report{{2, time.Duration(i%2) * 1e9}}}
		r.flood(1, 0, flap.encode(r.top.Network, r.keys[1]))
		if g := r.nodes[4].Graph(r.now); g != last {
			graphs, last = graphs+1, g
		}
		r.now = r.now.Add(100 * time.Millisecond)
	}
	if most := statusBurst + int(steps*100*time.Millisecond/statusEvery); graphs > most || graphs < 5 {
		t.Errorf("%d graphs, want at most %d", graphs, most)
	}
	for i := range 10 * steps { // the node's own links
		if r.nodes[2].Measure(r.now, 3, time.Duration(i%2)*time.Second, 0); r.nodes[2].Say(r.now) != nil {
			graphs++
		}
		r.now = r.now.Add(10 * time.Millisecond)
	}
	if most := statusBurst + 8 + 8 + ownBurst; graphs > most {
		t.Errorf("%d graphs, want at most %d", graphs, most)
	}
}

// TestSilenceIsForgotten: who says no more is not believed for ever.
func TestSilenceIsForgotten(t *testing.T) {
	t.Parallel()
	r := newRig(t, ring(5))
	r.nodes[1].Down(0, 2)
	r.run(10 * statusRefresh)
	if r.nodes[4].Graph(r.now).weight[1][2] != 0 {
		t.Error("a node that repeats itself is not believed")
	}
	r.mute[1] = true
	r.run(statusLife + time.Second)
	if r.nodes[4].Graph(r.now).weight[1][2] == 0 {
		t.Error("a node that is silent is believed")
	}
}
