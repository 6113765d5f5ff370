package overlay

import (
	"crypto/ed25519"
	"log/slog"
	"maps"
	"net"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/transport"
)

// nodeKey and replicaKey are the keys of tests.
func nodeKey(id int) ed25519.PrivateKey    { return seeded(byte(id), 1) }
func replicaKey(id int) ed25519.PrivateKey { return seeded(byte(id), 2) }

func seeded(a, b byte) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	seed[0], seed[1] = a, b
	return ed25519.NewKeyFromSeed(seed)
}

func public(key ed25519.PrivateKey) ed25519.PublicKey { return key.Public().(ed25519.PublicKey) }

// network is nodes on loopback ports, in sites of two that are all joined. Replicas are dealt out to the sites
// in turn.
type network struct {
	top     *topology.Topology
	nodes   map[int]*Node
	attach  map[int]string
	replica int // how many
	logger  *slog.Logger
	patient bool
	row     bool // a site has links to the next one only
}

func newNetwork(t testing.TB, sites, replicas int) *network {
	t.Helper()
	n := &network{replica: replicas}
	n.begin(t, sites)
	return n
}

// begin starts the nodes.
func (n *network) begin(t testing.TB, sites int) {
	t.Helper()
	n.nodes, n.attach = map[int]*Node{}, map[int]string{}
	n.top = &topology.Topology{Name: "test", Network: [32]byte{1}, Serial: 1}
	links := map[int]net.Listener{}
	for s := range sites {
		site := topology.Site{Name: string(rune('a' + s))}
		for id := s + 1; id <= n.replica; id += sites {
			site.Replicas = append(site.Replicas, id)
		}
		n.top.Sites = append(n.top.Sites, site)
		for id := 2*s + 1; id <= 2*s+2; id++ {
			links[id] = transporttest.Listen(t)
			n.top.Nodes = append(n.top.Nodes, topology.Node{ID: id, Site: site.Name,
				Addresses: []string{links[id].Addr().String()}, PublicKey: public(nodeKey(id))})
			for other := n.first(s); other < id; other++ {
				n.top.Links = append(n.top.Links, topology.Link{A: other, B: id, Least: time.Microsecond})
			}
		}
	}
	n.top = sorted(t, n.top)
	for id, l := range links {
		attach := transporttest.Listen(t)
		n.attach[id] = attach.Addr().String()
		n.nodes[id] = n.start(t, id, l, attach)
	}
}

// sorted is a topology as its file has it.
func sorted(t testing.TB, top *topology.Topology) *topology.Topology {
	t.Helper()
	read, err := topology.Parse("test", top.Encode())
	if err != nil {
		t.Fatal(err)
	}
	return read
}

// first is the first node that those of a site have links to.
func (n *network) first(site int) int {
	if n.row {
		return max(1, 2*site-1)
	}
	return 1
}

func (n *network) start(t testing.TB, id int, links, attach net.Listener) *Node {
	t.Helper()
	keys := map[int]ed25519.PublicKey{}
	for r := 1; r <= n.replica; r++ {
		keys[r] = public(replicaKey(r))
	}
	node, err := NewNode(NodeOptions{
		Self: id, Topology: n.top, Key: nodeKey(id), Epoch: 1, Listener: links, Attach: attach,
		Paths: [wire.Classes]int{2, 2, 2, 2}, Replicas: keys, Logger: n.logger, patient: n.patient,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the node was: %+v", node.Status())
		}
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	return node
}

// options are those of a replica that uses all nodes of its site, or just one.
func (n *network) options(id, nodes int) Options {
	o := Options{Self: id, Peers: map[int]ed25519.PublicKey{}, Key: replicaKey(id), BudgetBytes: 1 << 20,
		MaxFrame: func(transport.Class) int { return 128 << 10 }, Logger: n.logger}
	for r := 1; r <= n.replica; r++ {
		if r != id {
			o.Peers[r] = public(replicaKey(r))
		}
	}
	for _, node := range n.top.NodesOf(n.top.SiteOf(id).Name)[:nodes] {
		o.Nodes = append(o.Nodes, Attachment{"tcp", n.attach[node], public(nodeKey(node))})
	}
	return o
}

// TestContract: what every transport promises, with replicas at two sites, of which some use both nodes and
// some one. The nodes live on from one part to the next.
func TestContract(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	n := &network{replica: 4, patient: true}
	n.begin(t, 2)
	transporttest.Run(t, func(t *testing.T, s transporttest.Setup) transporttest.Opener {
		return func(id int) transport.Transport {
			o := n.options(id, 1+id%2)
			o.BudgetBytes, o.MaxFrame = s.BudgetBytes, func(transport.Class) int { return s.MaxFrame }
			maps.DeleteFunc(o.Peers, func(id int, _ ed25519.PublicKey) bool { return id > s.Replicas })
			v, err := New(o)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("r%d was: %+v", id, v.Peers())
				}
			})
			return v
		}
	})
}
