package virtual

import (
	"crypto/ed25519"
	"encoding/binary"
	"maps"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// rig is a network of which every message is followed from one replica to another.
type rig struct {
	*Network
	t     *testing.T
	sent  int
	born  map[int]clock.Instant
	got   map[int]map[group.ID]clock.Instant // by number
	order map[group.ID][]int
	twice int
}

// key is the key of a node.
func key(id int) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	seed[0] = byte(id)
	return ed25519.NewKeyFromSeed(seed)
}

// ring is sites of a node each, with a replica that has the number of the node, in a ring with chords.
func ring(nodes int, rate int64, least time.Duration, chords ...int) *topology.Topology {
	t := &topology.Topology{Network: [32]byte{7}, Serial: 1}
	for id := 1; id <= nodes; id++ {
		site := string(rune('a' + id - 1))
		t.Sites = append(t.Sites, topology.Site{Name: site, Replicas: []int{id}})
		t.Nodes = append(t.Nodes, topology.Node{ID: id, Site: site, PublicKey: key(id).Public().(ed25519.PublicKey)})
	}
	for a := 1; a <= nodes; a++ {
		for b := a + 1; b <= nodes; b++ {
			far := min(b-a, nodes-b+a)
			for _, c := range append(chords, 1) {
				if far == c {
					t.Links = append(t.Links, topology.Link{A: a, B: b, Least: least, Rate: rate})
				}
			}
		}
	}
	return t
}

// start makes a network of which all links are up, and in which everybody knows of everybody.
func start(t *testing.T, top *topology.Topology, o Options) *rig {
	t.Helper()
	r := quiet(t, top, o)
	for _, v := range top.Nodes {
		if got := r.Relay(v.ID).Present(r.Now()).Len(); got != len(top.Nodes) {
			t.Fatalf("node %d knows of %d replicas", v.ID, got)
		}
	}
	return r
}

// quiet makes a network of which all links are up.
func quiet(t *testing.T, top *topology.Topology, o Options) *rig {
	t.Helper()
	r := &rig{t: t, born: map[int]clock.Instant{}}
	r.got, r.order = map[int]map[group.ID]clock.Instant{}, map[group.ID][]int{}
	o.Topology, o.Keys = top, map[int]ed25519.PrivateKey{}
	for _, n := range top.Nodes {
		o.Keys[n.ID] = key(n.ID)
	}
	o.Deliver = r.take
	n, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	r.Network = n
	for _, v := range top.Nodes {
		n.Attach(v.ID, group.SetOf(group.ID(v.ID)))
	}
	n.Run(n.Now().Add(3 * time.Second))
	return r
}

func (r *rig) take(_ int, d *relay.Delivery) {
	number := int(binary.LittleEndian.Uint32(d.Bytes))
	for id := range d.To.All() {
		if r.got[number] == nil {
			r.got[number] = map[group.ID]clock.Instant{}
		}
		if r.got[number][id] != 0 {
			r.twice++
		}
		r.got[number][id] = r.Now()
		r.order[id] = append(r.order[id], number)
	}
}

// say sends a message and returns its number, and whether it has left.
func (r *rig) say(from int, to group.Set, c wire.Class, size int) (int, bool) {
	r.sent++
	b := make([]byte, max(4, size))
	binary.LittleEndian.PutUint32(b, uint32(r.sent))
	r.born[r.sent] = r.Now()
	return r.sent, r.Send(from, relay.Message{From: group.ID(from), To: to, Class: c, Bytes: b}) == 0
}

// TestEverybodyHears: in every class, from everybody to everybody, once, after the least time that the way
// takes.
func TestEverybodyHears(t *testing.T) {
	t.Parallel()
	for _, paths := range []int{0, 1, 2} {
		r := start(t, ring(7, 0, 10*time.Millisecond, 2), Options{Paths: [wire.Classes]int{paths, paths, paths, paths}})
		all := group.Set(1<<7 - 1)
		for from := 1; from <= 7; from++ {
			for c := wire.Timely; c <= wire.Bulk; c++ {
				number, ok := r.say(from, all.Without(group.ID(from)), c, 2000*int(c))
				began := r.Now()
				r.Run(r.Now().Add(300 * time.Millisecond))
				if len(r.got[number]) != 6 || !ok {
					t.Errorf("%d paths: of %s of node %d %d of 6 have heard", paths, c, from, len(r.got[number]))
				}
				for id, at := range r.got[number] {
					hops := (min((int(id)-from+7)%7, (from-int(id)+7)%7) + 1) / 2
					least := time.Duration(hops) * 10 * time.Millisecond
					if took := at.Sub(began); took < least || took > least+time.Millisecond {
						t.Errorf("%d paths, %s: node %d hears node %d after %v", paths, c, id, from, took)
					}
				}
			}
		}
		if r.twice != 0 {
			t.Errorf("%d messages came twice", r.twice)
		}
	}
}

// TestOncePerSite: what several replicas of a site are told crosses each link of its way once.
func TestOncePerSite(t *testing.T) {
	t.Parallel()
	top := ring(5, 0, 10*time.Millisecond)
	top.Sites[2].Replicas = []int{3, 6, 7, 8}
	r := quiet(t, top, Options{Paths: [wire.Classes]int{2, 2, 2, 2}})
	site := group.SetOf(3, 6, 7, 8)
	r.Attach(3, site)
	r.Run(r.Now().Add(time.Second))
	crossed := map[[2]int]int{}
	for id := 1; id <= 5; id++ {
		r.Compromise(id, func(f Frame) []Lie { // it only counts
			if len(f.Bytes) > 5000 {
				crossed[[2]int{f.From, f.To}]++
			}
			return []Lie{{Bytes: f.Bytes}}
		})
	}
	number, _ := r.say(1, site, wire.Bounded, 5000)
	r.Run(r.Now().Add(time.Second))
	want := map[[2]int]int{{1, 2}: 1, {2, 3}: 1, {1, 5}: 1, {5, 4}: 1, {4, 3}: 1}
	if len(r.got[number]) != 4 || !maps.Equal(crossed, want) {
		t.Errorf("%d of 4 replicas have heard, and it crossed %v", len(r.got[number]), crossed)
	}
}
