package overlay

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sys/defaultlog"
	"github.com/primebft/prime/internal/sys/throttle"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/mesh"
)

// MaxPacket is the largest packet that nodes pass on, bytes.
const MaxPacket = 1 << 20

// reconShare is the part of a link that messages are certain of which must not be lost.
const reconShare = 0.5

// linkBytes limits the frames of one class that are too large for datagrams and wait for TLS to a neighbour.
const linkBytes = 16 << 20

// NodeOptions are what a node is made with.
type NodeOptions struct {
	Self     int // as the topology has it
	Topology *topology.Topology
	Key      ed25519.PrivateKey
	Epoch    uint64                    // more than in any life before, as far as that is known
	Paths    [wire.Classes]int         // disjoint paths by class; 0: all ways
	Listen   string                    // host:port for neighbours; "": the first address in the topology
	Listener net.Listener              // instead of Listen; the node closes it
	Attach   net.Listener              // for the replicas of the site; the node closes it
	Replicas map[int]ed25519.PublicKey // who may attach; see Admit
	Logger   *slog.Logger              // nil: warnings and errors go to slog.Default()

	// Renew is told of a newer topology that the operators have signed, whenever a neighbour has sent it; it must
	// not wait. A node keeps the one that it has: whoever owns it makes another node. Nil: what neighbours send is
	// not read.
	Renew     func(t *topology.Topology)
	Operators reconfig.Operators

	// Knock is told of everybody who is refused because his key is no replica's: perhaps the cluster has changed. It must
	// not wait. Nil: nobody is.
	Knock func()

	// Wrap puts something below the links, for example emulated wide areas; nil: there is nothing.
	Wrap func(transport.Transport) (transport.Transport, error)

	// Between puts something between the node and its links, for tests of what compromised nodes do; rouse lets the link
	// to a neighbour look again whether there is something to send. Nil: there is nothing. Trip is what the node says of
	// a link instead of the round trip that was measured; nil: the truth.
	Between func(node mesh.Supply, rouse func(neighbour int)) mesh.Supply
	Trip    func(measured time.Duration) time.Duration

	patient bool // nothing is lost while the machine stands still, for tests
}

// patience is how long messages are worth something to a node that is patient.
const patience = time.Minute

// Node is a node of the overlay network. It is safe for concurrent use.
type Node struct {
	o      NodeOptions
	links  *mesh.Mesh
	net    transport.Transport // links, or what is around them
	clock  *clock.Real
	log    *slog.Logger
	quiet  *throttle.Log // for lines that others can cause at any rate
	checks *checks
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	mu      sync.Mutex
	relay   *relay.Relay
	up      group.Set // neighbours
	roused  group.Set // neighbours for which there may be something to send
	clients map[group.ID]*client

	// When links were measured, and how they were then, by neighbour:
	measured clock.Instant
	before   [topology.MaxNodes + 1]transport.Peer
	ears     [topology.MaxNodes + 1]ear
	renewal  renewal
}

// NewNode checks the options and makes a node. Nothing is opened before Start.
func NewNode(o NodeOptions) (*Node, error) {
	if o.Attach == nil {
		return nil, errors.New("overlay: Attach is missing: replicas could not use this node")
	}
	o.Logger = defaultlog.Or(o.Logger)
	if o.Knock == nil {
		o.Knock = func() {}
	}
	n := &Node{o: o, clock: clock.NewReal(), log: o.Logger, quiet: throttle.New(o.Logger), checks: newChecks(o.Topology)}
	n.clients = map[group.ID]*client{}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	var err error
	options := relay.Options{
		Self: o.Self, Topology: o.Topology, Key: o.Key, Epoch: o.Epoch,
		Life: draw(), Paths: o.Paths, Scheme: n.checks, Deliver: n.deliver,
		Rouse: func(neighbour int) { n.roused = n.roused.With(group.ID(neighbour)) },
	}
	if o.patient {
		options.Last = patience
	}
	n.relay, err = relay.New(n.clock.Now(), options)
	if err != nil {
		return nil, err
	}
	if n.links, err = mesh.New(n.linkOptions()); err != nil {
		return nil, err
	}
	n.net = n.links
	if o.Wrap != nil {
		if n.net, err = o.Wrap(n.links); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// linkOptions are those of the links to neighbours.
func (n *Node) linkOptions() mesh.Options {
	t, self := n.o.Topology, n.o.Topology.Node(n.o.Self)
	o := mesh.Options{
		Self: n.o.Self, ClusterID: t.Network, Listen: n.o.Listen, Listener: n.o.Listener, Key: n.o.Key,
		Network: config.Network{ReconShare: reconShare, Datagrams: config.DatagramsAuto, DSCP: true,
			BudgetBytes: linkBytes},
		MaxFrame: func(transport.Class) int { return MaxPacket + frameMore },
		Logger:   n.o.Logger, Supply: n,
	}
	if n.o.patient {
		o.Network.Datagrams = config.DatagramsOff
	}
	if n.o.Between != nil {
		o.Supply = n.o.Between(n, func(neighbour int) { n.links.Rouse(neighbour) })
	}
	if o.Listen == "" {
		o.Listen = self.Addresses[0]
	}
	o.Peers = append(o.Peers, mesh.Peer{ID: self.ID, Address: self.Addresses[0], PublicKey: self.PublicKey})
	for _, id := range t.Neighbours(self.ID) {
		p := t.Node(id)
		o.Peers = append(o.Peers, mesh.Peer{ID: id, Address: p.Addresses[0], PublicKey: p.PublicKey,
			RateBits: t.Link(self.ID, id).Rate})
	}
	return o
}

// frameMore is more than a frame between nodes has beside the packet in it.
const frameMore = 2 * topology.MaxMask

// Start begins to connect, and to serve replicas.
func (n *Node) Start() error {
	if err := n.net.Start(n.receive); err != nil {
		return fmt.Errorf("overlay: node %d: %w", n.o.Self, err)
	}
	n.wg.Go(n.tickLoop)
	n.wg.Go(n.acceptLoop)
	if n.o.Renew != nil {
		n.wg.Go(n.renewLoop)
	}
	return nil
}

// Close stops everything and waits for it.
func (n *Node) Close() error {
	n.cancel()
	_ = n.o.Attach.Close()
	err := n.net.Close()
	n.wg.Wait()
	return err
}

// Waits is the supply of the links.
func (n *Node) Waits(peer int, c transport.Class) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.owes(peer, c) || n.relay.Waits(peer, c)
}

// Next is the supply of the links.
func (n *Node) Next(peer int, c transport.Class) []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.owes(peer, c) {
		return n.give(peer)
	}
	return n.relay.Next(n.clock.Now(), peer, c)
}

// with does something with the relay, and lets the links know of what there is to send afterwards.
func (n *Node) with(do func(now clock.Instant, r *relay.Relay)) {
	n.mu.Lock()
	do(n.clock.Now(), n.relay)
	roused := n.roused
	n.roused = 0
	n.mu.Unlock()
	for id := range roused.All() {
		n.links.Rouse(int(id))
	}
}

// Send sends a message of a replica of this site, as if that were attached and had given it to the node.
func (n *Node) Send(m relay.Message) {
	n.with(func(now clock.Instant, r *relay.Relay) { r.Send(now, m) })
}

// receive takes a frame of a neighbour. Its signature is verified here, where frames of others are not held up.
func (n *Node) receive(from int, _ transport.Class, frame []byte) {
	if len(frame) > 0 && frame[0] == topologyFrame {
		n.take(from, frame[1:])
		return
	}
	n.verify(from, frame)
	var err error
	n.with(func(now clock.Instant, r *relay.Relay) { err = r.Receive(now, from, frame) })
	if err != nil {
		n.log.Warn("a neighbour is faulty; ignoring the messages that it forwards for a while",
			slog.Int("node", from), slog.String("cause", err.Error()))
	}
}

// tickLoop does what is due.
func (n *Node) tickLoop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-n.ctx.Done():
			return
		}
		up, peers := group.Set(0), n.links.Peers()
		for i := range peers {
			if n.hears(n.clock.Now(), &peers[i]) {
				up = up.With(group.ID(peers[i].ID))
			}
		}
		n.with(func(now clock.Instant, r *relay.Relay) {
			if now.Sub(n.measured) >= relay.MeasureEvery {
				n.measure(now, peers)
			}
			for id := range up.Minus(n.up).All() {
				r.Up(now, int(id))
			}
			for id := range n.up.Minus(up).All() {
				r.Down(now, int(id))
			}
			n.up = up
			timer.Reset(r.Tick(now).Sub(now))
			n.refresh(now)
			n.offer(now, r)
		})
	}
}

// deafAfter is how long nothing comes over a link until it counts as down, whatever the system says of its
// connections: a correct neighbour says at least once a second that it is there.
const deafAfter = 3 * time.Second

// ear is how much had come from a neighbour, and when that was last more than before.
type ear struct {
	bytes uint64
	at    clock.Instant
}

// hears reports whether a link carries anything. The caller is tickLoop.
func (n *Node) hears(now clock.Instant, p *transport.Peer) bool {
	e := &n.ears[p.ID]
	if !p.Connected || p.RecvBytes != e.bytes {
		*e = ear{p.RecvBytes, now}
	}
	return p.Connected && now.Sub(e.at) < deafAfter
}

// measure tells the relay how its links are. The caller holds mu.
func (n *Node) measure(now clock.Instant, peers []transport.Peer) {
	for _, p := range peers {
		before := n.before[p.ID]
		trip := time.Duration(p.RoundTrip * float64(time.Millisecond))
		if n.o.Trip != nil {
			trip = n.o.Trip(trip)
		}
		n.relay.Measure(now, p.ID, trip, p.Packets-before.Packets, p.Lost-before.Lost)
		n.before[p.ID] = p
	}
	n.measured = now
}
