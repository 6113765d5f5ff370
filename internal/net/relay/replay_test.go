package relay

import (
	"crypto/ed25519"
	"math"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// clique is four nodes with links between all of them, and a replica each.
type clique struct {
	t         *testing.T
	top       *topology.Topology
	nodes     [5]*Relay
	now       clock.Instant
	delivered int
}

func newClique(t *testing.T) *clique {
	c := &clique{t: t, top: &topology.Topology{Serial: 1}, now: settled}
	for id := 1; id <= 4; id++ {
		site := string(rune('a' + id))
		c.top.Sites = append(c.top.Sites, topology.Site{Name: site, Replicas: []int{id}})
		c.top.Nodes = append(c.top.Nodes,
			topology.Node{ID: id, Site: site, PublicKey: key(id).Public().(ed25519.PublicKey)})
		for other := id + 1; other <= 4; other++ {
			c.top.Links = append(c.top.Links, topology.Link{A: id, B: other, Least: time.Millisecond})
		}
	}
	for id := 1; id <= 4; id++ {
		c.start(id)
	}
	c.run()
	return c
}

// start starts a node with epoch 1. Its neighbours notice no interruption.
func (c *clique) start(id int) {
	r, err := New(c.now, Options{Self: id, Topology: c.top, Key: key(id), Epoch: 1, Life: uint64(c.now),
		Scheme: trustingScheme{}, Rouse: func(int) {}, Deliver: func(*Delivery) { c.delivered++ }})
	if err != nil {
		c.t.Fatal(err)
	}
	r.Attach(c.now, group.SetOf(group.ID(id)))
	for _, other := range r.Neighbours() {
		r.Up(c.now, other)
	}
	c.nodes[id] = r
}

func (c *clique) give(from, to int, frame []byte) {
	if err := c.nodes[to].Receive(c.now, from, frame); err != nil {
		c.t.Fatal(err)
	}
}

// flush delivers the frames that wait for one link.
func (c *clique) flush(from, to int) {
	for class := wire.Timely; class <= wire.Recon; class++ {
		for f := c.nodes[from].Next(c.now, to, class); f != nil; f = c.nodes[from].Next(c.now, to, class) {
			c.give(from, to, f)
		}
	}
}

// run lets three seconds pass.
func (c *clique) run() {
	for range 30 {
		for id := 1; id <= 4; id++ {
			c.nodes[id].Tick(c.now)
			for _, to := range c.nodes[id].Neighbours() {
				c.flush(id, to)
			}
		}
		c.now = c.now.Add(idleTick)
	}
}

// presence returns an announcement of node 1.
func (c *clique) presence(epoch, version uint64) []byte {
	p := Presence{Node: 1, Epoch: epoch, Version: version, Serial: 1, Attached: group.SetOf(1)}
	return c.nodes[1].seal(p.append(nil))
}

// checkHeard checks that all other nodes accept a message of node 1.
func (c *clique) checkHeard() {
	c.t.Helper()
	c.run()
	c.delivered = 0
	c.nodes[1].Send(c.now, Message{From: 1, To: group.SetOf(2, 3, 4), Class: wire.Bounded, Bytes: []byte("x")})
	c.run()
	if c.delivered != 3 {
		c.t.Errorf("%d of 3 nodes hear node 1 in epoch %d", c.delivered, c.nodes[1].Epoch())
	}
}

func TestReplaysDelayNoPresenceOrAck(t *testing.T) {
	t.Parallel()
	c := newClique(t)
	for _, step := range []struct{ from, number int }{{2, 50}, {3, 90}} {
		c.give(step.from, 4, c.presence(1, uint64(step.number)))
		c.give(step.from, 4, ackFrame(c.nodes[1], uint64(step.number)))
	}
	r := c.nodes[4]
	ack, err := parseAck(r.reliable.NextAck(0))
	if version := r.nodes[1].presence.Version; err != nil || version != 90 || ack.UpTo != 90 {
		t.Errorf("presence %d, acknowledgement %d (%v); want 90", version, ack.UpTo, err)
	}
}

// Node 3 forwards replayed statuses until node 4 refuses more. The newest one must still reach node 4.
func TestNewestStatusFollowsForwardedReplays(t *testing.T) {
	t.Parallel()
	c := newClique(t)
	signer := topology.NewLinkState(c.top, 1, key(1))
	signer.Down(0, 2)
	var newest []byte
	for i, from := range []int{2, 2, 2, 2, 1} {
		newest = signer.Say(c.now.Add(time.Duration(i) * time.Minute))
		c.give(from, 3, append([]byte{kindLinks}, newest...))
		c.flush(3, 4)
	}
	c.now = c.now.Add(6 * time.Second)
	c.nodes[3].Tick(c.now)
	c.flush(3, 4)
	if held := c.nodes[4].state.Held(); len(held) != 1 || string(held[0]) != string(newest) {
		t.Error("node 4 lacks the newest status")
	}
}

// A faulty neighbour has kept announcements that node 1 signed while it was compromised.
func TestOwnEpochStaysAcceptable(t *testing.T) {
	t.Parallel()
	const half = epochsAhead / 2
	for _, epochs := range [][]uint64{
		{math.MaxUint64}, {math.MaxUint64 - 1}, {maxEpoch}, {1 << 40}, {epochsAhead + 1}, {half, 2 * half, 3 * half},
	} {
		c := newClique(t)
		for _, epoch := range epochs {
			c.now = c.now.Add(presenceLeast)
			c.give(2, 1, c.presence(epoch, 1))
		}
		c.checkHeard()
	}
	c := newClique(t)
	for from := 2; from <= 4; from++ {
		c.give(from, 1, c.presence(math.MaxUint64, 1))
	}
	c.checkHeard()
}

// Node 1 raised its epoch in acceptable steps while it was compromised. It restarts, and later node 4 does.
func TestHighEpochSurvivesRestarts(t *testing.T) {
	t.Parallel()
	c := newClique(t)
	for step := uint64(1); step <= 3; step++ {
		c.nodes[1].restart(c.now, step*epochsAhead)
		c.run()
	}
	for _, id := range []int{1, 4} {
		c.start(id)
		c.checkHeard()
	}
}

func TestCostOfNewEpochs(t *testing.T) {
	t.Parallel()
	a, b := saturated(t)
	scheme := &countingScheme{}
	b.o.Scheme = scheme
	for i := range 100 {
		p := Presence{Node: 1, Epoch: uint64(2 + i), Version: 1, Serial: 1}
		if err := b.Receive(settled.Add(time.Duration(i)*presenceLeast), 1, a.seal(p.append(nil))); err != nil {
			t.Fatal(err)
		}
	}
	if scheme.signed != 128 {
		t.Errorf("%d signatures in a second, want one window of 128", scheme.signed)
	}
}

// A segment of an earlier run with the same epoch must not take the number of a new one.
func TestOwnSegmentIsNotAccepted(t *testing.T) {
	t.Parallel()
	a, b, got := two(t, 1)
	old := a.sign(&message{kind: kindSegment, node: 1, epoch: 1, number: 1, from: 1, to: group.SetOf(2),
		class: wire.Bulk, dest: 2, dests: 1, payload: []byte("old")})
	if a.Signer(settled, 2, old) != nil {
		t.Error("its signature would be verified")
	}
	if err := a.Receive(settled, 2, old); err != nil {
		t.Fatal(err)
	}
	a.Send(settled, Message{From: 1, To: group.SetOf(2), Class: wire.Bulk, Bytes: []byte("new")})
	exchange(t, a, b, settled)
	if len(*got) != 1 || (*got)[0] != "new" {
		t.Errorf("delivered %q", *got)
	}
}

func TestQueuedFramesRetainNoBuffer(t *testing.T) {
	t.Parallel()
	c := newClique(t)
	segment := c.nodes[1].sign(&message{kind: kindSegment, node: 1, epoch: 1, number: 1, from: 1, to: group.SetOf(2),
		class: wire.Bulk, dest: 2, dests: 1, payload: []byte("x")})
	for i, frame := range [][]byte{ackFrame(c.nodes[1], 1), agedFrame(c.nodes[1], 0), segment} {
		want := string(frame)
		c.give(1, 4, frame)
		frame[len(frame)-1]++
		if class := wire.Timely + wire.Class(i); string(c.nodes[4].Next(c.now, 2, class)) != want {
			t.Errorf("%s: the queued frame shares the received buffer", class)
		}
	}
}
