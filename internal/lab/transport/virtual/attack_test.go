package virtual

import (
	"crypto/ed25519"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/hostile"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// attacks are what a compromised node may do with the frames that it should send.
var attacks = []string{"black-hole", "delay=400ms", "drop=0.3", "drop=timely", "replay", "corrupt", "truncate"}

// TestCompromisedNode: with two disjoint paths, whatever one node does changes nothing for messages between
// others: each arrives once, unharmed, and within the time of the longer path. What must not be lost arrives
// too, later if need be.
func TestCompromisedNode(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if underRace {
		t.Skip("a world has one goroutine")
	}
	const delay = 10 * time.Millisecond
	for _, name := range attacks {
		b, err := hostile.Parse(name, 1)
		if err != nil {
			t.Fatal(err)
		}
		r := start(t, ring(7, 50e6, delay, 2), Options{Paths: [wire.Classes]int{2, 2, 2, 2}})
		r.Compromise(3, b.Sends)
		others := group.Set(1<<7 - 1).Without(3)
		number, at := 0, r.Now()
		for i := range 80 {
			r.Run(at.Add(time.Duration(i) * 5 * time.Millisecond))
			for from := range others.All() {
				number, _ = r.say(int(from), others.Without(from), wire.Class(i%4+1), 100+i)
			}
		}
		r.Run(r.Now().Add(10 * time.Second))
		worst := time.Duration(0)
		for n := 1; n <= number; n++ {
			if len(r.got[n]) != 5 {
				t.Fatalf("%s: of message %d of %d only %d of 5 have heard", name, n, number, len(r.got[n]))
			}
			for _, at := range r.got[n] {
				if (n-1)/6%4 != 3 {
					worst = max(worst, at.Sub(r.born[n]))
				}
			}
		}
		t.Logf("%s: the longest way took %v; node 4 says %+v", name, worst, r.Relay(4).Counts())
		if worst > 5*delay || r.twice != 0 {
			t.Errorf("%s: the longest way took %v, and %d messages came twice", name, worst, r.twice)
		}
	}
}

// random is a topology of so many nodes where any two have a link with a probability.
func random(r *rand.Rand, nodes int, p float64) *topology.Topology {
	t := ring(nodes, 0, time.Millisecond)
	t.Links = nil
	for a := 1; a <= nodes; a++ {
		for b := a + 1; b <= nodes; b++ {
			if r.Float64() < p {
				least := time.Duration(1+r.IntN(20)) * time.Millisecond
				t.Links = append(t.Links, topology.Link{A: a, B: b, Least: least})
			}
		}
	}
	return t
}

// reaches reports whether there is a way between two nodes that leaves out others.
func reaches(t *topology.Topology, from, to int, without group.Set) bool {
	seen := group.SetOf(group.ID(from))
	for rest := []int{from}; len(rest) > 0; rest = rest[1:] {
		for _, next := range t.Neighbours(rest[0]) {
			if id := group.ID(next); !seen.Has(id) && !without.Has(id) {
				seen = seen.With(id)
				rest = append(rest, next)
			}
		}
	}
	return seen.Has(group.ID(to))
}

// TestWaysAroundLiars: in random networks of which some nodes swallow everything, a message over all links
// arrives whenever there is a way of correct nodes; and one over k disjoint paths whenever there are as many
// and fewer than k nodes lie.
func TestWaysAroundLiars(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	if underRace {
		t.Skip("a world has one goroutine")
	}
	arrived, cut := 0, 0
	for seed := range uint64(25) {
		rnd := rand.New(rand.NewPCG(seed, 2))
		nodes := 5 + rnd.IntN(6)
		top := random(rnd, nodes, 0.2+0.5*rnd.Float64())
		r := quiet(t, top, Options{Paths: [wire.Classes]int{0, 2, 3, 1}})
		var liars group.Set
		for range rnd.IntN(nodes / 2) {
			liars = liars.With(group.ID(1 + rnd.IntN(nodes)))
		}
		for id := range liars.All() {
			r.Compromise(int(id), func(Frame) []Lie { return nil })
		}
		for range 20 {
			from, to := 1+rnd.IntN(nodes), 1+rnd.IntN(nodes)
			if from == to || liars.Has(group.ID(from)) || liars.Has(group.ID(to)) {
				continue
			}
			for c, k := range []int{0, 2, 3} {
				number, _ := r.say(from, group.SetOf(group.ID(to)), wire.Class(c+1), 100)
				r.Run(r.Now().Add(500 * time.Millisecond))
				_, paths := top.Graph().Paths([]int{from}, []int{to}, max(1, k))
				must := k > 0 && paths == k && liars.Len() < k || k == 0 && reaches(top, from, to, liars)
				switch got := len(r.got[number]) == 1; {
				case got && !reaches(top, from, to, liars):
					t.Errorf("seed %d: node %d hears node %d, and there is no way", seed, to, from)
				case must && !got:
					t.Errorf("seed %d: %d paths: node %d does not hear node %d past %v", seed, k, to, from, liars)
				case got:
					arrived++
				default:
					cut++
				}
			}
		}
	}
	t.Logf("%d messages have arrived, %d had no way", arrived, cut)
	if arrived < 100 || cut < 20 {
		t.Errorf("%d messages have arrived, %d had no way: that says little", arrived, cut)
	}
}

// TestRestart: a node that starts anew and has forgotten how often it did is heard again, and gets what was on
// its way to it.
func TestRestart(t *testing.T) {
	t.Parallel()
	r := start(t, ring(5, 0, 10*time.Millisecond), Options{Paths: [wire.Classes]int{2, 2, 2, 2}})
	sent := 0
	for i := range 300 {
		r.Run(r.Now().Add(10 * time.Millisecond))
		switch i {
		case 50, 150:
			r.Stop(3)
		case 100, 200:
			if err := r.Start(3, 1); err != nil {
				t.Fatal(err)
			}
			r.Attach(3, group.SetOf(3))
		}
		if _, ok := r.say(1, group.SetOf(3), wire.Bulk, 1000); ok {
			sent++
		}
	}
	r.Run(r.Now().Add(5 * time.Second))
	if e := r.Relay(3).Epoch(); e != 3 || r.Relay(1).Present(r.Now()).Len() != 5 {
		t.Errorf("node 3 thinks that it has started %d times; node 1 knows of %v", e, r.Relay(1).Present(r.Now()))
	}
	seen := map[int]bool{}
	for _, n := range r.order[3] {
		seen[n] = true
	}
	if len(seen) != sent {
		t.Errorf("%d of %d messages have arrived", len(seen), sent)
	}
	for _, c := range []wire.Class{wire.Timely, wire.Bounded} {
		number, _ := r.say(3, group.SetOf(1, 2, 4, 5), c, 100)
		r.Run(r.Now().Add(time.Second))
		if len(r.got[number]) != 4 {
			t.Errorf("%s of node 3 reaches %d of 4", c, len(r.got[number]))
		}
	}
}

// TestWaysChange: what must not be lost finds another way when the only one that it was sent by ends; and
// everything else takes another one as soon as nodes say that a link is down.
func TestWaysChange(t *testing.T) {
	t.Parallel()
	r := start(t, ring(6, 20e6, 10*time.Millisecond), Options{Paths: [wire.Classes]int{1, 1, 1, 1}})
	sent := 0
	for i := range 1000 {
		r.Run(r.Now().Add(10 * time.Millisecond))
		if i == 100 {
			r.Stop(2)
		}
		if _, ok := r.say(1, group.SetOf(3), wire.Bulk, 5000); ok {
			sent++
		}
	}
	r.Run(r.Now().Add(10 * time.Second))
	if got := len(r.order[3]); got != sent || sent < 300 {
		t.Errorf("%d of %d messages have arrived", got, sent)
	}
	for _, c := range []wire.Class{wire.Timely, wire.Bounded} {
		number, _ := r.say(1, group.SetOf(3), c, 100)
		r.Run(r.Now().Add(time.Second))
		if len(r.got[number]) != 1 {
			t.Errorf("%s does not go around the node that is down", c)
		}
	}
}

// TestGoneNode: what must not be lost goes to the other node of a replica when one has gone.
func TestGoneNode(t *testing.T) {
	t.Parallel()
	top := ring(3, 0, 10*time.Millisecond)
	top.Nodes[1].Site, top.Sites = "d", []topology.Site{{Name: "a", Replicas: []int{1}}, {Name: "d", Replicas: []int{3}}}
	top.Nodes[2].Site = "d"
	r := quiet(t, top, Options{Paths: [wire.Classes]int{2, 2, 2, 2}})
	r.Attach(2, group.SetOf(3))
	r.Run(r.Now().Add(time.Second))
	r.Stop(2)
	r.Run(r.Now().Add(5 * time.Second))
	for c := wire.Timely; c <= wire.Bulk; c++ {
		number, ok := r.say(1, group.SetOf(3), c, 100)
		r.Run(r.Now().Add(time.Second))
		if !ok || len(r.got[number]) != 1 {
			t.Errorf("%s does not reach the replica by its other node", c)
		}
	}
}

// TestBothNodes: what must not be lost goes from one node of a replica to one of another, and from the other to the
// other, so that a replica gets past a bad one at either end.
func TestBothNodes(t *testing.T) {
	t.Parallel()
	top := ring(4, 0, 10*time.Millisecond)
	top.Sites = []topology.Site{{Name: "a", Replicas: []int{1}}, {Name: "b", Replicas: []int{2}}}
	keys := map[int]ed25519.PrivateKey{}
	for i := range top.Nodes {
		top.Nodes[i].Site, keys[i+1] = top.Sites[i/2].Name, key(i+1)
	}
	var by group.Set
	n, err := New(Options{Topology: top, Keys: keys, Paths: [wire.Classes]int{2, 2, 2, 2},
		Deliver: func(node int, _ *relay.Delivery) { by = by.With(group.ID(node)) }})
	if err != nil {
		t.Fatal(err)
	}
	for id := 1; id <= 4; id++ {
		n.Attach(id, group.SetOf(group.ID(1+(id-1)/2)))
	}
	n.Run(n.Now().Add(3 * time.Second))
	for id := 1; id <= 2; id++ {
		n.Send(id, relay.Message{From: 1, To: group.SetOf(2), Class: wire.Bulk, Bytes: []byte("hello")})
		n.Run(n.Now().Add(time.Second))
	}
	if by != group.SetOf(3, 4) {
		t.Errorf("nodes %v have it for the replica, want both", by)
	}
}
