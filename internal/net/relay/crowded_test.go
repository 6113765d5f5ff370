package relay

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestCrowded: a replica has to wait when all ways of its messages are full, not when one link takes nothing.
func TestCrowded(t *testing.T) {
	t.Parallel()
	top := &topology.Topology{Serial: 1}
	for id := 1; id <= 3; id++ {
		site := string(rune('a' + id))
		public := key(id).Public().(ed25519.PublicKey)
		top.Sites = append(top.Sites, topology.Site{Name: site, Replicas: []int{id}})
		top.Nodes = append(top.Nodes, topology.Node{ID: id, Site: site, PublicKey: public})
		for other := 1; other < id; other++ {
			top.Links = append(top.Links, topology.Link{A: other, B: id, Least: 1e6})
		}
	}
	r, err := New(0, Options{Self: 1, Topology: top, Key: key(1), Epoch: 1, Budget: 100_000,
		Paths: [wire.Classes]int{2, 2, 2, 2}, Rouse: func(int) {}, Deliver: func(*Delivery) {}})
	if err != nil {
		t.Fatal(err)
	}
	now := clock.Instant(time.Second)
	r.Attach(now, group.SetOf(1))
	r.Up(now, 2)
	r.Up(now, 3)
	// send sends more than there is room for. Some neighbours take it.
	send := func(taking ...int) {
		for range 200 {
			r.Send(now, Message{From: 1, To: group.SetOf(2), Class: wire.Bounded, Bytes: make([]byte, 1000)})
			for _, id := range taking {
				for r.Next(now, id, wire.Bounded) != nil {
				}
			}
		}
	}
	if send(3); r.Crowded(1) {
		t.Error("node 2 takes nothing, and the replica has to wait though node 3 takes all")
	}
	if send(); !r.Crowded(1) {
		t.Error("no node takes anything, and the replica does not have to wait")
	}
	r.Down(now, 3)
	if !r.Crowded(1) {
		t.Error("the only link that is left takes nothing, and the replica does not have to wait")
	}
	if r.Down(now, 2); r.Crowded(1) {
		t.Error("the replica has to wait for links that are down")
	}
}
