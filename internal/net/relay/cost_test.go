package relay

import (
	"bytes"
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// countingScheme counts the signatures that a node makes and verifies.
type countingScheme struct {
	Ed25519
	signed, verified int
}

func (s *countingScheme) Sign(key ed25519.PrivateKey, statement []byte) []byte {
	s.signed++
	return s.Ed25519.Sign(key, statement)
}

func (s *countingScheme) Verify(key ed25519.PublicKey, statement, signature []byte) bool {
	s.verified++
	return s.Ed25519.Verify(key, statement, signature)
}

// settled is an instant at which the nodes of two accept a new presence.
const settled = clock.Instant(2 * time.Second)

// frameKinds makes a valid frame of each kind from node 1 to node 2 of two.
var frameKinds = []struct {
	kind     string
	frame    func(a *Relay) []byte
	verified int  // signatures for any number of copies
	signed   bool // it ends with a signature that is verified if the frame is new
}{
	{"kindAged", func(a *Relay) []byte { return agedFrame(a, 0) }, 1, true},
	{"kindAged", func(a *Relay) []byte { return agedFrame(a, 0xff) }, 0, false},            // expired
	{"kindMessage", func(a *Relay) []byte { return agedFrame(a, 0)[agedSize:] }, 0, false}, // invalid outside kindAged
	{"kindSegment", func(a *Relay) []byte {
		return a.sign(&message{kind: kindSegment, node: 1, epoch: 1, number: 1, from: 1, to: group.SetOf(2),
			class: wire.Bulk, dest: 2, dests: 1, payload: []byte("x")})
	}, 1, true},
	{"kindAck", func(a *Relay) []byte { return ackFrame(a, 1) }, 1, true},
	{"kindAck", func(a *Relay) []byte { return ackFrame(a, fairqueue.Window+1) }, 0, false}, // of segments never sent
	{"kindStatuses", func(*Relay) []byte {
		s := fairqueue.Status{Pair: fairqueue.Pair{Source: 2, Dest: 1}, Session: fairqueue.Session{Source: 1, Dest: 1}}
		return append([]byte{kindStatuses}, bytes.Repeat(appendStatus(nil, s), statusMost)...)
	}, 0, false},
	{"kindPresence", func(a *Relay) []byte {
		return a.seal((&Presence{Node: 1, Epoch: 1, Version: 100, Serial: 1}).append(nil))
	}, 1, true},
	{"kindLinks", func(a *Relay) []byte { // package topology verifies it, without the scheme
		a.state.Down(settled, 2)
		return append([]byte{kindLinks}, a.state.Say(settled)...)
	}, 0, true},
}

func agedFrame(a *Relay, age byte) []byte {
	return append([]byte{kindAged, age, age}, a.sign(&message{kind: kindMessage, node: 1, epoch: 1, number: 1, from: 1,
		to: group.SetOf(2), class: wire.Bounded, life: time.Second, payload: []byte("x")})...)
}

func ackFrame(a *Relay, upTo uint64) []byte {
	return a.seal(appendAck(nil, fairqueue.Ack{Pair: fairqueue.Pair{Source: 2, Dest: 1},
		Session: fairqueue.Session{Source: 1, Dest: 1}, UpTo: upTo}))
}

// saturated returns two nodes, of which the second has a full window of segments and a full queue for the first.
func saturated(t testing.TB) (a, b *Relay) {
	a, b, _ = two(t, 1)
	b.o.Scheme = trustingScheme{}
	large := make([]byte, defaultBudget/8)
	for range 9 {
		b.Send(settled, Message{From: 2, To: group.SetOf(1), Class: wire.Bounded, Bytes: large})
	}
	for b.Send(settled, Message{From: 2, To: group.SetOf(1), Class: wire.Bulk, Bytes: large[:1]}) == 0 {
	}
	return a, b
}

// cost is what copies of a frame cost a node.
type cost struct {
	countingScheme
	claimed int // signatures that the owner verifies in advance
	reply   int // bytes of control frames
}

func measure(b *Relay, now clock.Instant, frame []byte) *cost {
	c := &cost{}
	b.o.Scheme = &c.countingScheme
	for range 100 {
		if b.Signer(now, 1, frame) != nil {
			c.claimed++
		}
		_ = b.Receive(now, 1, frame)
		for f := b.Next(now, 1, wire.Timely); f != nil; f = b.Next(now, 1, wire.Timely) {
			c.reply += len(f)
		}
	}
	return c
}

// TestCostOfEveryKind measures the signatures and reply bytes that 100 copies of a frame of each kind cost a saturated
// node. docs/internals/limits.md has the table, and test/lint checks that no kind is missing.
func TestCostOfEveryKind(t *testing.T) {
	t.Parallel()
	for _, k := range frameKinds {
		a, b := saturated(t)
		c := measure(b, settled, k.frame(a))
		if c.verified != k.verified || c.claimed > k.verified || c.signed != 0 || c.reply != 0 || b.counts.Forged != 0 {
			t.Errorf("%s: %+v, %+v; want %d verified and no other cost", k.kind, *c, b.counts, k.verified)
		}
	}
}

// TestCostOfForgeries: of 100 forged frames of any kind, one is verified. A neighbour with the same topology is then
// muted. One that claims another topology is not, and the signer's genuine frames are accepted again after a pause.
func TestCostOfForgeries(t *testing.T) {
	t.Parallel()
	for _, k := range frameKinds {
		for serial := uint32(1); serial <= 2 && k.signed; serial++ {
			a, b := saturated(t)
			b.nodes[1].presence.Serial = serial
			genuine := k.frame(a)
			forged := bytes.Clone(genuine)
			forged[len(forged)-ed25519.SignatureSize]++
			c := measure(b, settled, forged)
			muted := len(b.Muted(settled)) > 0
			if b.counts.Forged != 1 || c.claimed > 1 || c.reply != 0 || muted != (serial == 1) {
				t.Errorf("%s, serial %d: %+v, %+v, muted: %v", k.kind, serial, *c, b.counts, muted)
			}
			ignored := b.counts.Ignored
			if _ = b.Receive(settled.Add(forgeryPause), 1, genuine); (b.counts.Ignored > ignored) != muted {
				t.Errorf("%s, serial %d: a genuine frame after the pause: %+v", k.kind, serial, b.counts)
			}
		}
	}
}

// trustingScheme accepts every signature.
type trustingScheme struct{}

func (trustingScheme) Sign(ed25519.PrivateKey, []byte) []byte {
	return make([]byte, ed25519.SignatureSize)
}
func (trustingScheme) Verify(_ ed25519.PublicKey, _, _ []byte) bool { return true }

// FuzzSignedFrames: a compromised node signs whatever it likes. Its neighbour does not crash, runs out of frames to
// send, and delivers only between replicas that exist.
func FuzzSignedFrames(f *testing.F) {
	a, _, _ := two(f, 1)
	for i, k := range frameKinds {
		f.Add(k.frame(a), frameKinds[(i+3)%len(frameKinds)].frame(a), uint8(i))
	}
	f.Fuzz(func(t *testing.T, first, second []byte, pause uint8) {
		_, b, _ := two(t, 1)
		b.o.Scheme = trustingScheme{}
		b.o.Deliver = func(d *Delivery) {
			if d.To != group.SetOf(2) || d.From != 1 && d.From != 2 || d.Class < wire.Timely || d.Class > wire.Bulk {
				t.Fatalf("delivered %+v", d)
			}
		}
		now := settled
		for _, frame := range [][]byte{first, second, first} {
			b.Send(now, Message{From: 2, To: group.SetOf(1), Class: wire.Bulk, Bytes: []byte("x")})
			if key := b.Signer(now, 1, frame); key != nil {
				b.Claim(key, frame)
			}
			_ = b.Receive(now, 1, frame)
			b.links[0].muted = 0
			now = now.Add(time.Duration(pause) * 20 * time.Millisecond)
			b.Tick(now)
			for c := wire.Timely; c <= wire.Bulk; c++ {
				for sent := 0; b.Next(now, 1, c) != nil; sent++ {
					if sent > topology.MaxNodes {
						t.Fatalf("the node does not stop sending in class %s", c)
					}
				}
			}
		}
	})
}
