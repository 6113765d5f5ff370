package experiment

import (
	"crypto/ed25519"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/lab/transport/virtual"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Overlay describes an overlay network for an [Experiment]. Replicas are assigned to its sites in turn.
type Overlay struct {
	// Sites is the number of sites, and Nodes the number of overlay nodes at each. Between two sites, the first nodes
	// are linked with each other, the second nodes with each other, and so on.
	Sites, Nodes int
	Least        time.Duration // one-way latency between sites
	Rate         int64         // rate of the links between sites, in bits per second
	Paths        int           // number of paths on which each message is sent

	// Topology, if not nil, is used instead of Sites, Nodes, Least and Rate.
	Topology *topology.Topology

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
	letter
	got group.Set
}

// topology is that of so many sites, nodes and replicas.
func (o *Overlay) topology(replicas int) (*topology.Topology, error) {
	if o.Topology != nil {
		t := *o.Topology
		t.Nodes = slices.Clone(t.Nodes)
		return &t, nil
	}
	p := topology.Plan{Name: "sim", Least: o.Least}
	for s := range o.Sites {
		site := topology.PlannedSite{Name: fmt.Sprintf("s%d", s+1)}
		for id := s + 1; id <= replicas; id += o.Sites {
			site.Replicas = append(site.Replicas, id)
		}
		for i := range o.Nodes {
			site.Hosts = append(site.Hosts, fmt.Sprintf("192.0.2.%d", 1+s*o.Nodes+i))
		}
		p.Sites = append(p.Sites, site)
		for _, other := range p.Sites[:s] {
			both := [2]string{other.Name, site.Name}
			p.Between = append(p.Between, topology.Between{Sites: both, Least: o.Least, Rate: o.Rate})
		}
	}
	top, _, err := p.Make()
	return top, err
}

func newOverlay(t *trial, o *Overlay) (*overlay, error) {
	top, err := o.topology(t.group.N())
	if err != nil {
		return nil, err
	}
	keys := map[int]ed25519.PrivateKey{}
	for i := range top.Nodes { // the same in every run
		n := &top.Nodes[i]
		keys[n.ID] = ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(n.ID)}, ed25519.SeedSize))
		n.PublicKey = keys[n.ID].Public().(ed25519.PublicKey)
	}
	v := &overlay{top: top}
	paths := [wire.Classes]int{o.Paths, o.Paths, o.Paths, o.Paths}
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
func (v *overlay) send(s *server, to group.Set, class wire.Class, env *wire.Envelope) {
	b := make([]byte, max(8, len(env.Raw)+packetBytes+rowBytes*to.Len()))
	binary.LittleEndian.PutUint64(b, uint64(len(v.sent)))
	v.sent = append(v.sent, &posted{letter: letter{env: env, class: class, from: s.id}})
	for _, node := range v.top.NodesOf(v.top.SiteOf(int(s.id)).Name) {
		v.net.Send(node, relay.Message{From: s.id, To: to, Class: class, Yields: env.Kind.Yields(), Bytes: b})
	}
}

// brought lets a message arrive that a node has for replicas, the first time.
func (t *trial) brought(d *relay.Delivery) {
	p := t.overlay.sent[binary.LittleEndian.Uint64(d.Bytes)]
	for id := range d.To.Minus(p.got).All() {
		t.land(t.overlay.net.Now(), int(id), p.letter)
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
