package virtual

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"slices"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/lab/transport/hostile"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// Options are what a network is made with.
type Options struct {
	Topology *topology.Topology         // every node and link that there will ever be
	Serials  map[int]*topology.Topology // what nodes have that do not have Topology
	Keys     map[int]ed25519.PrivateKey // by node
	Seed     uint64
	Paths    [wire.Classes]int // see relay.Options
	Budget   int               // the same
	Deliver  func(node int, d *relay.Delivery)
}

// Frame and Lie are as real nodes have them that are compromised.
type (
	Frame = hostile.Frame
	Lie   = hostile.Lie
)

// Network is nodes and links. Every link has the least delay and the rate that the topology says, until SetLink
// changes it. It is not safe for concurrent use.
type Network struct {
	o     Options
	now   clock.Instant
	nodes [topology.MaxNodes + 1]*node
	list  []*node
}

// node is one with its links.
type node struct {
	net    *Network
	id     int
	lives  uint64
	down   bool
	relay  *relay.Relay
	port   *wan.Port[packet]
	ends   map[int]*end
	order  []int // of ends
	tick   clock.Instant
	tamper func(Frame) []Lie
}

// packet is what a link carries.
type packet struct {
	from    int
	session uint64
	link    int
	body    []byte
	stream  bool
}

// New returns a network whose links are not yet up.
func New(o Options) (*Network, error) {
	n := &Network{o: o}
	last := slices.MaxFunc(o.Topology.Nodes, func(a, b topology.Node) int { return a.ID - b.ID }).ID
	for _, v := range o.Topology.Nodes {
		x := &node{net: n, id: v.ID}
		port, err := wan.NewPort(wan.Profile{}, v.ID, last, o.Seed, 0, n.land)
		if err != nil {
			return nil, err
		}
		x.port = port
		n.nodes[v.ID], n.list = x, append(n.list, x)
		for _, id := range o.Topology.Neighbours(v.ID) {
			if err := port.Set(id, n.least(v.ID, id)); err != nil {
				return nil, err
			}
		}
		if err := n.Start(v.ID, 1); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// least is the link between two nodes as the topology has it.
func (n *Network) least(a, b int) wan.Link {
	l := n.o.Topology.Link(a, b)
	return wan.Link{Delay: l.Least, Rate: wan.Rate{Bits: l.Rate}}
}

// Start starts a node anew. It knows nothing of before but how often it has started.
func (n *Network) Start(id int, epoch uint64) error {
	x := n.nodes[id]
	x.lives++
	top := cmp.Or(n.o.Serials[id], n.o.Topology)
	r, err := relay.New(n.now, relay.Options{Self: id, Topology: top, Key: n.o.Keys[id], Epoch: epoch,
		Life: x.lives, Paths: n.o.Paths, Budget: n.o.Budget, Rouse: x.rouse, Scheme: scheme{},
		Deliver: func(d *relay.Delivery) { n.o.Deliver(id, d) }})
	if err != nil {
		return err
	}
	x.relay, x.down, x.tick = r, false, n.now
	x.ends, x.order = map[int]*end{}, r.Neighbours()
	for _, peer := range x.order {
		x.ends[peer] = newEnd(x, peer, n.o.Topology.Link(id, peer).Rate)
		if other := n.nodes[peer]; other != nil && other.ends[id] != nil { // new keys: a new link
			was := other.ends[id]
			other.ends[id] = newEnd(other, id, n.o.Topology.Link(id, peer).Rate)
			if was.up {
				other.relay.Down(n.now, id)
			}
		}
	}
	return nil
}

// Renew starts a node anew with another topology.
func (n *Network) Renew(id int, t *topology.Topology) error {
	if n.o.Serials == nil {
		n.o.Serials = map[int]*topology.Topology{}
	}
	n.o.Serials[id] = t
	return n.Start(id, n.nodes[id].relay.Epoch()+1)
}

// Stop stops a node.
func (n *Network) Stop(id int) { n.nodes[id].down = true }

// Compromise lets somebody else decide what a node sends. What the node itself does stays correct; nil makes it
// honest again.
func (n *Network) Compromise(id int, tamper func(Frame) []Lie) { n.nodes[id].tamper = tamper }

// SetLink changes a link in one direction.
func (n *Network) SetLink(from, to int, change func(*wan.Link)) error {
	l := n.nodes[from].port.Link(n.now, to)
	change(&l)
	return n.nodes[from].port.Set(to, l)
}

// Relay is a node.
func (n *Network) Relay(id int) *relay.Relay { return n.nodes[id].relay }

// Now is the time.
func (n *Network) Now() clock.Instant { return n.now }

// Attach says which replicas are attached to a node.
func (n *Network) Attach(id int, replicas group.Set) { n.nodes[id].relay.Attach(n.now, replicas) }

// Send sends a message of a replica that is attached to a node. See relay.Relay.
func (n *Network) Send(id int, m relay.Message) group.Set { return n.nodes[id].relay.Send(n.now, m) }

func (x *node) rouse(neighbour int) {
	if e := x.ends[neighbour]; e != nil {
		e.wake = x.net.now
	}
}

// land takes what has come over a link.
func (n *Network) land(at clock.Instant, to int, p packet) {
	x := n.nodes[to]
	if x == nil || x.down || x.ends[p.from] == nil || x.ends[p.from].session != p.session {
		return
	}
	e := x.ends[p.from]
	e.wake = at
	if p.stream {
		_ = x.relay.Receive(at, p.from, bytes.Clone(p.body))
		return
	}
	deliver := func(b []byte) { _ = x.relay.Receive(at, p.from, bytes.Clone(b)) }
	if err := e.links[p.link].Receive(at, p.body, true, deliver); err != nil {
		panic(err) // links themselves are honest: what lies is above them
	}
}

// Next is when something is due next.
func (n *Network) Next() clock.Instant {
	next := clock.Never
	for _, x := range n.list {
		next = min(next, x.port.Next())
		if x.down {
			continue
		}
		next = min(next, x.tick)
		for _, peer := range x.order {
			next = min(next, x.ends[peer].wake)
		}
	}
	return max(next, n.now)
}

// Run lets the time pass until an instant.
func (n *Network) Run(until clock.Instant) {
	for next := n.Next(); next <= until; next = n.Next() {
		n.now = next
		n.step()
	}
	n.now = max(n.now, until)
}

// CutOff cuts all links between a site and the others, or heals them.
func (n *Network) CutOff(site string, cut bool) error {
	for _, l := range n.o.Topology.Links {
		if (n.o.Topology.Node(l.A).Site == site) == (n.o.Topology.Node(l.B).Site == site) {
			continue
		}
		for _, way := range [][2]int{{l.A, l.B}, {l.B, l.A}} {
			if err := n.SetLink(way[0], way[1], func(l *wan.Link) { l.Down = cut }); err != nil {
				return err
			}
		}
	}
	return nil
}

// step does what is due.
func (n *Network) step() {
	for _, x := range n.list {
		x.port.Advance(n.now)
		if x.down {
			continue
		}
		if x.tick <= n.now {
			x.tick = x.relay.Tick(n.now)
		}
		for _, peer := range x.order {
			if e := x.ends[peer]; e.wake <= n.now {
				e.run(n.now)
			}
		}
	}
}
