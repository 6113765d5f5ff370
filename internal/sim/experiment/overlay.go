package experiment

import (
	"crypto/ed25519"
	"encoding/binary"
	"slices"

	"github.com/primebft/prime/internal/lab/transport/virtual"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Overlay describes an overlay network for an [Experiment].
type Overlay struct {
	Topology *topology.Topology
	Paths    int // number of paths on which each message is sent

	// Trouble, if not nil, is called when the measurement begins, to inject faults into the network.
	Trouble func(*virtual.Network)
	// Absent lists the IDs of replicas that stop when the measurement begins.
	Absent []int
}

// packetBytes is what overlay packets have beside a message, and rowBytes what they have for each receiver.
const packetBytes, rowBytes = 27, 49

// overlay is the network while an experiment runs.
type overlay struct {
	net  *virtual.Network
	top  *topology.Topology
	sent []*posted // by tag
}

// posted is a message on its way to several replicas.
type posted struct {
	kernel.Event
	got group.Set
}

func newOverlay(t *trial, o *Overlay) (*overlay, error) {
	top := new(*o.Topology)
	top.Nodes = slices.Clone(top.Nodes)
	keys := map[int]ed25519.PrivateKey{}
	for i := range top.Nodes { // the same in every run
		n := &top.Nodes[i]
		keys[n.ID] = ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(n.ID)}, ed25519.SeedSize))
		n.PublicKey = keys[n.ID].Public().(ed25519.PublicKey)
	}
	v := &overlay{top: top}
	paths := [wire.Classes]int{o.Paths, o.Paths, o.Paths, o.Paths}
	var err error
	v.net, err = virtual.New(virtual.Options{Topology: top, Keys: keys, Seed: t.plan.Seed, Paths: paths,
		Deliver: func(_ int, d *relay.Delivery) { t.brought(d) }})
	if err != nil {
		return nil, err
	}
	for _, s := range top.Sites {
		for _, node := range top.NodesOf(s.Name) {
			all := group.Set(0)
			for _, id := range s.Replicas {
				all = all.With(group.ID(id))
			}
			v.net.Attach(node, all)
		}
	}
	return v, nil
}

// send gives a message to all nodes of its sender.
func (v *overlay) send(e kernel.Event, to group.Set) {
	b := make([]byte, max(8, len(e.Env.Raw)+packetBytes+rowBytes*to.Len()))
	binary.LittleEndian.PutUint64(b, uint64(len(v.sent)))
	v.sent = append(v.sent, &posted{Event: e})
	m := relay.Message{From: e.From, To: to, Class: wire.Class(e.Arg), Yields: e.Env.Kind.Yields(), Bytes: b}
	for _, node := range v.top.NodesOf(v.top.SiteOf(int(e.From)).Name) {
		v.net.Send(node, m)
	}
}

// brought lets a message arrive that a node has for replicas, the first time.
func (t *trial) brought(d *relay.Delivery) {
	p := t.overlay.sent[binary.LittleEndian.Uint64(d.Bytes)]
	for id := range d.To.Minus(p.got).All() {
		p.Node = id
		t.arrive(t.overlay.net.Now(), p.Event)
	}
	p.got = p.got.Union(d.To)
}

// next is when something happens in the network.
func (v *overlay) next() clock.Instant {
	if v == nil {
		return clock.Never
	}
	return v.net.Next()
}

// absent reports whether a replica does nothing any more.
func (t *trial) absent(id group.ID) bool {
	return t.overlay != nil && t.now >= t.begin && slices.Contains(t.plan.Overlay.Absent, int(id))
}
