package overlay

import (
	"bytes"
	"crypto/ed25519"
	"io"
	"math"
	"net"
	"runtime"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/net/relay"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/frame"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
)

// input is a connection from which some bytes can be read.
type input struct {
	net.Conn
	r io.Reader
}

func (c input) Read(b []byte) (int, error) { return c.r.Read(b) }

func reading(b []byte) net.Conn { return input{r: bytes.NewReader(b)} }

// The runs of r1 and r2, and the challenge of r1, in connectedEnd.
const ownLife, peerLife, ownAsk = 1, 2, 3

// connectedEnd returns r1 after a handshake with r2.
func connectedEnd(t testing.TB, rules int) *end {
	e := newEnd(t, endOptions(1, rules))
	e.life = ownLife
	e.other.begin(peerLife)
	e.other.control(0, ownAsk)
	e.other.knows, e.other.heard = true, 0
	return e
}

// packetFor builds an authentic packet of r2 for r1.
func packetFor(e *end, h header, row, frames []byte) []byte {
	b := append(append(h.append(nil), row...), e.other.secret.tag(2, 1, row, common(h, frames))...)
	return append(b, frames...)
}

// encryptedFor is a packet with frames of one byte for r1, each in its own envelope, and a large one for r3.
func encryptedFor(e *end, number uint64, envelopes int) []byte {
	sender := &Transport{}
	sender.partners[1], sender.partners[3] = e.other, e.other
	body := sender.appendEnvelope(nil, group.SetOf(3), [][]byte{make([]byte, 16<<10)})
	for range envelopes - 1 {
		body = sender.appendEnvelope(body, group.SetOf(1), [][]byte{[]byte("x")})
	}
	row := parcel{to: 1, life: ownLife, number: number}.append(nil)
	return packetFor(e, header{packetEncrypted, transport.Bounded, peerLife, 1}, row, body)
}

// reportFor is a fresh report with a new challenge.
func reportFor(e *end, number uint64) []byte {
	c, kind := control{to: 1, ask: number, answer: ownAsk, number: number}, reportKind(e.o.Rules)
	return packetFor(e, header{kind, 0, peerLife, 1}, c.append(nil, kind), nil)
}

// fromNode wraps a packet of r2 as a node does.
func fromNode(packet []byte) []byte {
	return appendPacket(nil, &relay.Delivery{From: 2, Bytes: packet})
}

// idleNode returns node 1 of two sites, which is not started, with r1 attached. r2 is unreachable.
func idleNode(t testing.TB) (*Node, *client) {
	top := &topology.Topology{Serial: 1, Links: []topology.Link{{A: 1, B: 2}}}
	for id := 1; id <= 2; id++ {
		site := string(rune('a' + id))
		top.Sites = append(top.Sites, topology.Site{Name: site, Replicas: []int{id}})
		top.Nodes = append(top.Nodes, topology.Node{ID: id, Site: site, Addresses: []string{"127.0.0.1:1"},
			PublicKey: public(nodeKey(id))})
	}
	n, err := NewNode(NodeOptions{Self: 1, Topology: top, Key: nodeKey(1), Epoch: 1, Attach: transporttest.Listen(t),
		Replicas: map[int]ed25519.PublicKey{1: public(replicaKey(1))}, Renew: func(*topology.Topology) {}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	n.clients[1] = newClient(1, nil, nil)
	n.relay.Attach(0, group.SetOf(1))
	return n, n.clients[1]
}

// allocatedBy is the bytes that run allocates after prepare. The least of three runs counts, since other goroutines
// allocate too.
func allocatedBy(prepare, run func()) int {
	least := math.MaxInt
	for range 3 {
		prepare()
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		run()
		runtime.ReadMemStats(&after)
		least = min(least, int(after.TotalAlloc-before.TotalAlloc))
	}
	return least
}

// copies is how many inputs of a kind are measured together, and readBuffers what a connection allocates once.
const copies, readBuffers = 100, 192 << 10

// TestCostOfEveryKind measures the bytes that a replica allocates and sends for each kind of input from a node, while
// the application takes nothing. docs/internals/limits.md has the table, and test/lint checks that no kind is
// missing.
func TestCostOfEveryKind(t *testing.T) {
	forged := func(e *end, i uint64) []byte {
		b := encryptedFor(e, i, 2)
		b[len(b)-1]++
		return fromNode(b)
	}
	reports := func(e *end, i uint64) []byte { return fromNode(reportFor(e, i)) }
	for _, c := range []struct {
		kind             string
		rules            int
		input            func(e *end, i uint64) []byte
		waiting, refused int
	}{
		{"tellPresent", 6, func(_ *end, i uint64) []byte { return appendPresent(nil, group.Set(i%2*math.MaxUint64)) }, 0, 0},
		{"tellBusy", 6, func(_ *end, i uint64) []byte { return appendBusy(nil, i%2 == 0) }, 0, 0},
		{"tellTopology", 6, func(*end, uint64) []byte { return appendTopology(nil, make([]byte, 16<<10)) }, 0, 0},
		{"tellPacket", 6, forged, 0, copies},
		{"packetEncrypted", 6, func(e *end, i uint64) []byte { return fromNode(encryptedFor(e, i, 2)) }, copies, 0},
		{"packetControl", 5, reports, 0, 0},
		{"packetSequenced", 6, reports, 0, 0},
	} {
		e, parsed := connectedEnd(t, c.rules), 0
		var stream []byte
		for i := range uint64(copies) {
			stream = append(stream, c.input(e, i+1)...)
		}
		allocated := allocatedBy(func() {
			e, parsed = connectedEnd(t, c.rules), 0
			e.o.Renew = func([]byte) []Attachment { parsed++; return nil }
		}, func() { _ = e.nodes[0].readLoop(reading(stream)) })
		t.Logf("%s: %d bytes allocated", c.kind, allocated)
		if reply := len(e.nodes[0].out); allocated > readBuffers+copies*2<<10 || reply > 0 || parsed > 1 {
			t.Errorf("%s: too much is allocated, or %d bytes of replies, %d topologies parsed", c.kind, reply, parsed)
		}
		if got := e.other.in[transport.Bounded-1].waiting; len(got) != c.waiting || int(e.other.refused) != c.refused {
			t.Errorf("%s: %d frames wait and %d packets were refused", c.kind, len(got), e.other.refused)
		}
	}
}

// TestCostOfEveryKindAtNode does the same for a node whose queue of BULK messages reaches its limit.
func TestCostOfEveryKindAtNode(t *testing.T) {
	const size = 1000
	send := func(class transport.Class) func(*Node, *client) {
		stream := bytes.Repeat(appendSend(nil, class, false, group.SetOf(2), make([]byte, size)), copies)
		return func(n *Node, c *client) { c.conn = reading(stream); _ = n.readLoop(c) }
	}
	text := append([]byte{topologyFrame}, make([]byte, size)...)
	for _, k := range []struct {
		kind  string
		input func(*Node, *client)
	}{
		{"tellSend", send(transport.Timely)},
		{"tellSend", send(transport.Bulk)},
		{"topologyFrame", func(n *Node, _ *client) {
			for range copies {
				n.receive(2, transport.Recon, text)
			}
		}},
	} {
		n, c := idleNode(t)
		allocated := allocatedBy(func() {
			c.bulk, c.held = make([]relay.Message, 0, bulkMessages), 0
			for range bulkMessages - copies {
				c.hold(relay.Message{From: 1, To: group.SetOf(2), Class: transport.Bulk})
			}
		}, func() { k.input(n, c) })
		t.Logf("%s: %d bytes allocated", k.kind, allocated)
		n.next()
		if reply := c.take(nil); allocated > readBuffers+copies*6*size || len(reply) > 0 || n.next() != nil {
			t.Errorf("%s: %d bytes allocated, a reply of %d; or more than one topology is kept", k.kind, allocated,
				len(reply))
		}
	}
}

// TestReportsArePaced: a replica that is not connected receives a report with a new challenge in every millisecond, and
// is told each time that its peer has just appeared. It sends one report in 10 ms.
func TestReportsArePaced(t *testing.T) {
	t.Parallel()
	for _, rules := range []int{5, 6} {
		e, replies := connectedEnd(t, rules), 0
		for i := range uint64(1000) {
			now := clock.Instant(time.Hour).Add(time.Duration(i) * time.Millisecond)
			e.receive(now, 2, reportFor(e, i+1))
			e.nodes[0].see(0)
			e.nodes[0].see(group.SetOf(2))
			replies += len(e.say(t, now))
		}
		if replies != 100 {
			t.Errorf("rules %d: %d reports in a second, want 100", rules, replies)
		}
	}
}

// TestStuckDestinationLosesItsOwn: messages for a destination that acknowledges nothing fill a replica's queue at a
// node, by number or by bytes. Messages for another destination are neither refused nor dropped.
func TestStuckDestinationLosesItsOwn(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, MaxPacket} {
		c, payload, others := newClient(1, nil, nil), make([]byte, size), 0
		for i := range 3 * min(bulkMessages, bulkBytes/size) {
			c.hold(relay.Message{To: group.SetOf(4), Bytes: payload})
			if (i+1)%min(bulkMessages, bulkBytes/size) == 0 {
				c.hold(relay.Message{To: group.SetOf(2), Bytes: payload})
			}
			if len(c.bulk) > bulkMessages || c.held > bulkBytes || c.held != len(c.bulk)*size {
				t.Fatalf("%d messages of %d bytes are held, and count as %d bytes", len(c.bulk), size, c.held)
			}
		}
		for _, m := range c.bulk {
			others += int(flag(m.To.Has(2)))
		}
		if others != 3 {
			t.Errorf("%d of 3 messages of %d bytes for another destination are held", others, size)
		}
	}
}

// TestTinyMessagesAreFew: a node's queues from and to a replica are bounded in number, not only in bytes.
func TestTinyMessagesAreFew(t *testing.T) {
	t.Parallel()
	c, frame := newClient(1, nil, nil), fromNode(nil)
	for range clientFrames + 1 {
		c.give(transport.Bounded, frame)
		c.hold(relay.Message{To: group.SetOf(2)})
	}
	if waiting := len(c.waiting[transport.Bounded-1]); waiting != clientFrames || len(c.bulk) > bulkMessages {
		t.Errorf("%d frames are kept for the replica and %d messages of it", waiting, len(c.bulk))
	}
}

// TestFramesDoNotShareThePacket: a frame that waits is a copy, so it does not keep its decrypted packet in memory.
func TestFramesDoNotShareThePacket(t *testing.T) {
	t.Parallel()
	e := connectedEnd(t, feature.SequencedReports.Since())
	s, err := find(1, encryptedFor(e, 1, 2))
	if err == nil {
		s.frames, err = e.other.decrypt(1, s.frames)
	}
	if err != nil {
		t.Fatal(err)
	}
	e.other.take(&s, ownLife, MaxFrame)
	clear(s.frames)
	if got := e.other.in[transport.Bounded-1].waiting; len(got) != 1 || string(got[0]) != "x" {
		t.Errorf("%q waits", got)
	}
}

// FuzzAuthenticPackets: a Byzantine replica puts a valid tag on whatever it likes. Its peer does not crash, and its
// accounting stays consistent.
func FuzzAuthenticPackets(f *testing.F) {
	for _, rules := range []int{5, 6} {
		e := connectedEnd(f, rules)
		f.Add(reportFor(e, 1), encryptedFor(e, 1, 2)[:headerSize+parcelSize+tagSize+5], rules == 6)
		f.Add(encryptedFor(e, 1, 3), reportFor(e, 1), rules == 6)
	}
	f.Fuzz(func(t *testing.T, first, second []byte, sequenced bool) {
		e, now := connectedEnd(t, 5+int(flag(sequenced))), clock.Instant(0)
		p, out := e.other, &e.other.out[transport.Bounded-1]
		for _, b := range [][]byte{first, second, first} {
			b = bytes.Clone(b)
			if s, err := find(1, b); err == nil {
				copy(s.tag, p.secret.tag(2, 1, s.proven, common(s.header, s.frames)))
			}
			p.queue.Push(now, transport.Frame{Class: transport.Bounded, Source: 1, Bytes: []byte("x")})
			e.say(t, now)
			e.receive(now, 2, b)
			now = now.Add(busyEvery)
			if out.arrived > out.highest || out.highest > out.sent || out.flying < 0 || out.flying+out.held < 0 {
				t.Fatalf("the outflow is %+v", *out)
			}
			if dropped := e.state(now, p).Dropped; dropped > 3 {
				t.Fatalf("%d of 3 frames count as dropped", dropped)
			}
		}
	})
}

// FuzzStreamFromNode: no stream from a node crashes a replica, or delivers a frame without a valid tag.
func FuzzStreamFromNode(f *testing.F) {
	forged := encryptedFor(connectedEnd(f, feature.Newest), 1, 2)[:headerSize+parcelSize+tagSize+5]
	f.Add(append(appendTopology(appendBusy(appendPresent(nil, 6), true), []byte("x")), fromNode(forged)...))
	f.Fuzz(func(t *testing.T, stream []byte) {
		e := connectedEnd(t, feature.SequencedReports.Since())
		_ = e.nodes[0].readLoop(reading(stream))
		e.say(t, clock.Instant(idleEvery))
		for i := range e.other.in {
			if got := e.other.in[i].waiting; len(got) > 0 {
				t.Fatalf("delivered %q", got)
			}
		}
	})
}

// FuzzStreamFromReplica: no stream from a replica crashes a node, or is answered with more than a busy notice.
func FuzzStreamFromReplica(f *testing.F) {
	for class := transport.Timely; class <= transport.Bulk; class++ {
		f.Add(appendSend(nil, class, true, group.SetOf(1, 2, 3), []byte("x")))
	}
	n, c := idleNode(f)
	f.Fuzz(func(t *testing.T, stream []byte) {
		c.conn, c.bulk, c.held = reading(stream), nil, 0
		_ = n.readLoop(c)
		if len(c.bulk) > bulkMessages || c.held < 0 || c.held > len(stream) {
			t.Fatalf("%d messages with %d bytes are held", len(c.bulk), c.held)
		}
		for in := frame.NewReader(bytes.NewReader(c.take(nil)), tellHeader); ; {
			if kind, _, err := in.Next(); err == io.EOF {
				return
			} else if kind != tellBusy {
				t.Fatalf("the node sends kind %d: %v", kind, err)
			}
		}
	})
}
