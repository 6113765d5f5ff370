package overlay

import (
	"bytes"
	"crypto/ed25519"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// run starts a replica that counts what it gets.
func (n *network) run(t testing.TB, o Options) (*Transport, *atomic.Int64) {
	t.Helper()
	v, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	got := &atomic.Int64{}
	if err := v.Start(func(int, transport.Class, []byte) { got.Add(1) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = v.Close() })
	return v, got
}

// TestOneNodeOfTwo: replicas that use two nodes go on when one of them ends, in every class.
func TestOneNodeOfTwo(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	n := newNetwork(t, 2, 2)
	a, _ := n.run(t, n.options(1, 2))
	b, got := n.run(t, n.options(2, 2))
	for _, ends := range []int{0, 1, 4} {
		if ends != 0 {
			if err := n.nodes[ends].Close(); err != nil {
				t.Fatal(err)
			}
		}
		transporttest.Eventually(t, "both replicas to be connected", func() bool {
			return a.Peers()[0].Connected && b.Peers()[0].Connected
		})
		for c := transport.Timely; c <= transport.Bulk; c++ {
			before := got.Load()
			transporttest.Eventually(t, "a frame to arrive", func() bool {
				a.Send(2, transport.Frame{Class: c, Source: 1, Bytes: []byte("hello")})
				return got.Load() > before
			})
		}
	}
}

// TestNodesChange: a replica uses other nodes from the moment on when its topology says so, and has to go when it may
// not attach any more.
func TestNodesChange(t *testing.T) {
	n := newNetwork(t, 2, 2)
	o, others := n.options(1, 1), n.options(1, 2).Nodes[1:]
	o.Renew = func(topology []byte) []Attachment {
		if !bytes.Equal(topology, n.top.Encode()) {
			t.Errorf("the node has %q", topology)
		}
		return others
	}
	n.run(t, o)
	here := func(node int) bool { return len(n.nodes[node].Status().Here) == 1 }
	transporttest.Eventually(t, "the replica to use the other node", func() bool { return !here(1) && here(2) })
	n.nodes[2].Admit(map[int]ed25519.PublicKey{1: public(replicaKey(3))})
	transporttest.Eventually(t, "the replica to be refused", func() bool { return !here(2) })
}

// TestStrangers: a node serves only replicas whose keys it has, and a replica only speaks with the node that it
// means.
func TestStrangers(t *testing.T) {
	n := newNetwork(t, 2, 2)
	for name, change := range map[string]func(*Options){
		"bad certificate": func(o *Options) { o.Key = replicaKey(9) },
		"the configuration says": func(o *Options) {
			o.Nodes = []Attachment{{o.Nodes[0].Network, o.Nodes[0].Address, public(nodeKey(2))}}
		},
	} {
		o := n.options(1, 1)
		change(&o)
		v, _ := n.run(t, o)
		transporttest.Eventually(t, name, func() bool { return strings.Contains(v.Peers()[0].Why, name) })
	}
}

// open takes a packet apart that is proven.
func open(s *secret, from, self group.ID, b []byte) (sealed, error) {
	p, err := find(self, b)
	if err == nil && !p.prove(s, from, self) {
		err = errPacket
	}
	return p, err
}

// TestLots: peers share a packet if they are to have the same frames, or if these are small; each gets just its
// own, in their order.
func TestLots(t *testing.T) {
	t.Parallel()
	a, b, large := []byte("a"), []byte("b"), make([]byte, together)
	var l lot
	for i, c := range []struct {
		frames [][]byte
		yields bool
		joins  bool
		which  uint64
	}{
		{[][]byte{a, b}, false, true, 0b0011}, {[][]byte{a, b}, false, true, 0b0011}, {[][]byte{b}, false,
			true, 0b0010},
		{[][]byte{b, a, a}, false, true, 0b1110}, {[][]byte{a}, true, false, 0}, {[][]byte{large}, false,
			false, 0},
	} {
		joins := l.join(&partner{id: group.ID(i + 1)}, c.frames, c.yields)
		if joins != c.joins || joins && l.which(&l.to[len(l.to)-1]) != c.which && i > 1 {
			t.Errorf("%d: joins %v as %b", i, joins, l.to[len(l.to)-1].which)
		}
	}
	for i := range l.to {
		var got [][]byte
		for j, frame := range l.frames {
			if l.receivers(j).Has(l.to[i].partner.id) {
				got = append(got, frame)
			}
		}
		if !slices.EqualFunc(got, l.to[i].frames, bytes.Equal) {
			t.Errorf("receiver %d gets %q, want %q", i, got, l.to[i].frames)
		}
	}
	big := lot{}
	many := make([][]byte, 100)
	for i := range many {
		many[i] = make([]byte, 1000)
	}
	first, second := big.join(&partner{}, many, false), big.join(&partner{}, many, false)
	if !first || !second || big.join(&partner{}, many[:5], false) || big.which(&big.to[1]) != 0 {
		t.Error("large packets are for those who need all of them")
	}
}

// TestPacketsProveTheirSender: whoever does not have the secret of two replicas, a node for example, changes
// nothing in what one of them tells the other without being noticed.
func TestPacketsProveTheirSender(t *testing.T) {
	t.Parallel()
	secrets := map[group.ID]*secret{2: {2}, 3: {3}}
	frames := appendFrames(nil, [][]byte{[]byte("one"), []byte("another")})
	h := header{packetEncrypted, transport.Bounded, 77, 2}
	b := h.append(nil)
	for id := group.ID(2); id <= 3; id++ {
		row := parcel{id, uint64(id), 5}.append(nil)
		b = append(append(b, row...), secrets[id].tag(1, id, row, common(h, frames))...)
	}
	b = append(b, frames...)
	for id, s := range secrets {
		p, err := open(s, 1, id, b)
		if err != nil || p.life != 77 || p.row.U64() != uint64(id) || p.row.U64() != 5 {
			t.Errorf("%s: %+v, %v", id, p, err)
		}
		if got, err := split(p.frames); err != nil || len(got) != 2 || string(got[0]) != "one" {
			t.Errorf("%s: %q, %v", id, got, err)
		}
		if _, err := open(s, 4, id, b); err == nil {
			t.Errorf("%s takes it for another one's", id)
		}
	}
	mine := headerSize + parcelSize + tagSize // where the row of r3 begins
	for i := range b {
		x := bytes.Clone(b)
		x[i] ^= 1 << rand.IntN(8)
		_, err := open(secrets[2], 1, 2, x)
		if foreign := i >= mine && i < mine+parcelSize+tagSize; (err == nil) != foreign {
			t.Errorf("byte %d was changed: %v", i, err)
		}
		_, _ = open(secrets[2], 1, 2, b[:i]) // an error or not, but no panic
	}
}

// FuzzLocal: what replicas and nodes read from each other never makes them fail.
func FuzzLocal(f *testing.F) {
	f.Add(appendSend(nil, transport.Bulk, true, 6, []byte("x"))[5:])
	f.Add(frameOf(header{packetControl, 0, 1, 1}))
	f.Fuzz(func(_ *testing.T, b []byte) {
		_, _ = readSend(1, b)
		p, err := open(&secret{}, 1, 2, b)
		if err == nil {
			_, _ = split(p.frames)
		}
		_, _ = split(b)
		c := frame.Read(b)
		_ = c.U64()
	})
}

func frameOf(h header) []byte {
	c := control{to: 2}
	row := c.append(nil, h.kind)
	return append(append(h.append(nil), row...), (&secret{}).tag(1, 2, row, common(h, nil))...)
}

// TestReplicaThatReadsNothing: what a node keeps for a replica, and of one that sends to somebody mute, has a
// limit.
func TestReplicaThatReadsNothing(t *testing.T) {
	t.Parallel()
	c := &client{wake: make(chan struct{}, 1)}
	frame := make([]byte, 1<<20)
	for range 100 {
		c.give(transport.Bounded, frame)
		c.hold(relay.Message{Bytes: frame})
	}
	if c.bytes[transport.Bounded-1] != clientBytes || c.held != bulkBytes || c.dropped != 100-bulkBytes>>20 {
		t.Errorf("%d bytes are kept for it and %d of it, %d dropped", c.bytes[transport.Bounded-1], c.held, c.dropped)
	}
	c.give(transport.Timely, frame)
	if b := c.take(nil); len(b) != len(frame) || c.bytes[0] != 0 {
		t.Errorf("%d bytes are written first, of TIMELY %d are left", len(b), c.bytes[0])
	}
}

// TestNodeThatReadsNothing: what a replica keeps for a node has a limit.
func TestNodeThatReadsNothing(t *testing.T) {
	t.Parallel()
	a := &attachment{wake: make(chan struct{}, 1)}
	for range 100 {
		a.send(make([]byte, 1<<20))
	}
	if len(a.out) != nodeBytes {
		t.Errorf("%d bytes are kept for it", len(a.out))
	}
}

// TestMuteReceiver: what must not be lost waits for a replica that cannot be reached, and all others get it at
// once, and once.
func TestMuteReceiver(t *testing.T) {
	t.Parallel()
	top := &topology.Topology{Sites: []topology.Site{{Name: "a", Replicas: []int{1, 2, 3}}},
		Nodes: []topology.Node{{ID: 1, Site: "a", PublicKey: public(nodeKey(1))}}}
	var got []byte
	r, err := relay.New(0, relay.Options{Self: 1, Topology: top, Key: nodeKey(1), Epoch: 1,
		Deliver: func(d *relay.Delivery) { got = append(got, d.Bytes...) }})
	if err != nil {
		t.Fatal(err)
	}
	r.Attach(0, group.SetOf(1, 2))
	c := &client{}
	for _, text := range []string{"a", "b", "c"} {
		c.hold(relay.Message{From: 1, To: group.SetOf(2, 3), Class: transport.Bulk, Bytes: []byte(text)})
		c.push(0, r)
	}
	if string(got) != "abc" || c.held != 3 {
		t.Errorf("the one that is there gets %q, %d bytes wait for the other", got, c.held)
	}
	got = nil
	r.Attach(0, group.SetOf(1, 2, 3))
	if c.push(0, r); string(got) != "abc" || c.held != 0 || len(c.bulk) != 0 {
		t.Errorf("once it is there, %q arrives, and %d bytes wait", got, c.held)
	}
}

// TestReplicaComesWhileNodeEnds: nobody is served by a node that has been closed.
func TestReplicaComesWhileNodeEnds(t *testing.T) {
	n := newNetwork(t, 1, 1)
	if err := n.nodes[1].Close(); err != nil {
		t.Fatal(err)
	}
	here, there := net.Pipe()
	defer there.Close()
	n.nodes[1].serve(newClient(1, public(replicaKey(1)), here))
	if s := n.nodes[1].Status(); len(s.Here) != 0 {
		t.Errorf("%v are attached", s.Here)
	}
}

// TestTopologyComesAgain: an owner that could not keep a newer topology is told of it when a neighbour sends it again.
func TestTopologyComesAgain(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 1, 1)
	next := *n.top
	next.Serial++
	next.Sign(replicaKey(9))
	told := make(chan uint32)
	node, err := NewNode(NodeOptions{Self: 1, Topology: n.top, Key: nodeKey(1), Epoch: 1, Attach: transporttest.Listen(t),
		Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{public(replicaKey(9))}},
		Renew:     func(t *topology.Topology) { told <- t.Serial }})
	if err != nil {
		t.Fatal(err)
	}
	node.wg.Go(node.renewLoop)
	for range 2 {
		node.take(2, next.Encode())
		if serial := <-told; serial != next.Serial {
			t.Errorf("told of serial %d", serial)
		}
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
}

// TestEverybodyIsToldWhoIsPresent: a replica that attaches while another one is away for a moment is told when that is
// back, although nothing is new for the others.
func TestEverybodyIsToldWhoIsPresent(t *testing.T) {
	t.Parallel()
	n := newNetwork(t, 1, 2)
	node, err := NewNode(NodeOptions{Self: 1, Topology: n.top, Key: nodeKey(1), Epoch: 1, Attach: transporttest.Listen(t)})
	if err != nil {
		t.Fatal(err)
	}
	here := func(all group.Set) (told [3]bool) {
		node.with(func(now clock.Instant, r *relay.Relay) {
			now = now.Add(time.Minute) // a node says at once what it has not said for long
			r.Attach(now, all)
			node.refresh(now)
		})
		for id, c := range node.clients {
			told[id] = len(c.take(nil)) > 0
		}
		return told
	}
	both := group.Set(0).With(1).With(2)
	node.clients[1] = newClient(1, nil, nil)
	if told := here(both); !told[1] {
		t.Error("r1 is not told that r2 has come")
	}
	node.clients[2] = newClient(2, nil, nil)
	node.clients[2].told = both.Without(1)
	if told := here(both); told[1] || !told[2] {
		t.Errorf("told of what has changed for r2 only: %v", told)
	}
	if err := node.Close(); err != nil {
		t.Error(err)
	}
}

// TestSilentStrangers: whoever only connects keeps no replica out.
func TestSilentStrangers(t *testing.T) {
	n := newNetwork(t, 1, 2)
	for range mostHandshakes + 4 {
		conn, err := net.Dial("tcp", n.attach[1])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	began := time.Now()
	o := n.options(1, 2)
	o.Nodes = []Attachment{{"tcp", n.attach[1], public(nodeKey(1))}}
	v, _ := n.run(t, o)
	transporttest.Eventually(t, "the replica to be served", func() bool {
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.attached()
	})
	t.Logf("it took %v; a handshake may take %v", time.Since(began), handshakeTime)
}
