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

func key(id int) ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	seed[0] = byte(id)
	return ed25519.NewKeyFromSeed(seed)
}

// two is nodes 1 and 2 of a network, each with a replica of its number, joined by a link.
func two(t testing.TB, network byte) (a, b *Relay, got *[]string) {
	top := &topology.Topology{Network: [32]byte{network}, Serial: 1, Links: []topology.Link{{A: 1, B: 2, Least: 1e6}}}
	got = new([]string)
	var both [2]*Relay
	for id := 1; id <= 2; id++ {
		name := string(rune('a' + id))
		top.Sites = append(top.Sites, topology.Site{Name: name, Replicas: []int{id}})
		top.Nodes = append(top.Nodes, topology.Node{ID: id, Site: name, PublicKey: key(id).Public().(ed25519.PublicKey)})
	}
	for i := range both {
		r, err := New(0, Options{Self: i + 1, Topology: top, Key: key(i + 1), Epoch: 1, Life: uint64(i), Rouse: func(int) {},
			Deliver: func(d *Delivery) { *got = append(*got, string(d.Bytes)) }})
		if err != nil {
			t.Fatal(err)
		}
		both[i] = r
		r.Attach(clock.Instant(time.Second), group.SetOf(group.ID(i+1)))
		r.Up(clock.Instant(time.Second), 2-i)
	}
	exchange(t, both[0], both[1], clock.Instant(time.Second))
	return both[0], both[1], got
}

// exchange gives each what the other has to send, until there is nothing left, and returns all of it.
func exchange(t testing.TB, a, b *Relay, now clock.Instant) (frames [][]byte) {
	for again := true; again; {
		again = false
		for i, r := range []*Relay{a, b} {
			to := []*Relay{b, a}[i]
			for c := wire.Timely; c <= wire.Bulk; c++ {
				for f := r.Next(now, 2-i, c); f != nil; f = r.Next(now, 2-i, c) {
					if err := to.Receive(now, i+1, f); err != nil {
						t.Fatal(err)
					}
					frames, again = append(frames, f), true
				}
			}
		}
	}
	return frames
}

// TestAnotherNetwork: what a node says in one network means nothing in another in which it has the same key.
func TestAnotherNetwork(t *testing.T) {
	t.Parallel()
	a, b, got := two(t, 1)
	now := clock.Instant(2 * time.Second)
	a.Send(now, Message{From: 1, To: group.SetOf(2), Class: wire.Bounded, Bytes: []byte("here")})
	frames := exchange(t, a, b, now)
	if len(*got) != 1 || len(frames) != 1 {
		t.Fatalf("%d frames, and %q have arrived", len(frames), *got)
	}
	_, other, got := two(t, 2)
	if err := other.Receive(now, 1, frames[0]); err == nil || len(*got) != 0 {
		t.Errorf("another network takes it: %v, %q", err, *got)
	}
}

// TestEpochs: a node is not believed to have started much more often than is known, so that none can be locked
// out by what was signed with its key while it was compromised.
func TestEpochs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		epoch, known uint64
	}{{2, 2}, {1<<20 + 1, 1<<20 + 1}, {1<<20 + 2, 1}, {^uint64(0), 1}, {0, 1}} {
		a, b, _ := two(t, 1)
		p := Presence{Node: 1, Epoch: c.epoch, Version: 100, Serial: 1}
		if err := b.Receive(clock.Instant(5*time.Second), 1, a.seal(p.append(nil))); err != nil {
			t.Fatal(err)
		}
		if got := b.nodes[1].presence.Epoch; got != c.known {
			t.Errorf("epoch %d: the other node believes %d, want %d", c.epoch, got, c.known)
		}
	}
}

// TestWhatNodesSayIsPaced: a node that always has something new to say of itself, or asks for the same again and
// again, makes others neither pass on all of it nor keep more and more.
func TestWhatNodesSayIsPaced(t *testing.T) {
	t.Parallel()
	a, b, _ := two(t, 1)
	now := clock.Instant(5 * time.Second)
	for i := range uint64(100) {
		p := Presence{Node: 1, Epoch: 2 + i, Version: 1, Serial: 1, Attached: group.SetOf(1, 9)}
		if err := b.Receive(now.Add(time.Duration(i)*time.Millisecond), 1, a.seal(p.append(nil))); err != nil {
			t.Fatal(err)
		}
	}
	if n := b.Counts().Ignored; n != 90 || b.Present(now) != group.SetOf(1, 2) {
		t.Errorf("%d of 100 are ignored; present: %v", n, b.Present(now))
	}
	var said [][]byte
	for range 2 {
		a.state.Down(now, 2)
		said = append(said, append([]byte{kindLinks}, a.state.Say(now)...))
		now = now.Add(time.Minute)
		a.state.Measure(now, 2, 0, 0)
	}
	for i := range 100 {
		if err := b.Receive(now, 1, said[min(1, i)^1]); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(b.links[0].say); n != 1 {
		t.Errorf("%d answers wait", n)
	}
}

// TestUnnoticedRestart: a node that starts anew before its neighbours have noticed that it was away gets again what it
// had to pass on.
func TestUnnoticedRestart(t *testing.T) {
	t.Parallel()
	top := &topology.Topology{Serial: 1, Links: []topology.Link{{A: 1, B: 2}, {A: 2, B: 3}}}
	for id := 1; id <= 3; id++ {
		site := string(rune('a' + id))
		top.Sites = append(top.Sites, topology.Site{Name: site, Replicas: []int{id}})
		top.Nodes = append(top.Nodes, topology.Node{ID: id, Site: site, PublicKey: key(id).Public().(ed25519.PublicKey)})
	}
	now, got := clock.Instant(time.Second), 0
	var nodes [4]*Relay
	start := func(id int, epoch uint64) {
		r, err := New(now, Options{Self: id, Topology: top, Key: key(id), Epoch: epoch, Rouse: func(int) {},
			Deliver: func(*Delivery) { got++ }})
		if err != nil {
			t.Fatal(err)
		}
		r.Attach(now, group.SetOf(group.ID(id)))
		for _, other := range r.Neighbours() {
			r.Up(now, other)
		}
		nodes[id] = r
	}
	run := func(last int) { // for ten seconds, without the nodes after one
		for range 100 {
			now = now.Add(100 * time.Millisecond)
			for id := 1; id <= last; id++ {
				nodes[id].Tick(now)
				for _, to := range nodes[id].Neighbours() {
					for c := wire.Timely; c <= wire.Recon && to <= last; c++ {
						for f := nodes[id].Next(now, to, c); f != nil; f = nodes[id].Next(now, to, c) {
							if err := nodes[to].Receive(now, id, f); err != nil {
								t.Fatal(err)
							}
						}
					}
				}
			}
		}
	}
	for id := 1; id <= 3; id++ {
		start(id, 1)
	}
	run(3)
	if wait := nodes[1].Send(now, Message{From: 1, To: group.SetOf(3), Class: wire.Bulk, Bytes: []byte("x")}); wait != 0 {
		t.Fatalf("%v cannot be reached", wait)
	}
	run(2)
	start(2, 2)
	if run(3); got != 1 {
		t.Errorf("it has arrived %d times", got)
	}
}

// TestUnknownDestination: a message to a node that does not exist is refused, also by a node that has the highest id.
func TestUnknownDestination(t *testing.T) {
	t.Parallel()
	top := &topology.Topology{Serial: 1, Links: []topology.Link{{A: 1, B: topology.MaxNodes}}}
	for _, id := range []int{1, topology.MaxNodes} {
		site := string(rune('a' + id%2))
		top.Sites = append(top.Sites, topology.Site{Name: site, Replicas: []int{id}})
		top.Nodes = append(top.Nodes, topology.Node{ID: id, Site: site, PublicKey: key(id).Public().(ed25519.PublicKey)})
	}
	r, err := New(0, Options{Self: topology.MaxNodes, Topology: top, Key: key(topology.MaxNodes), Epoch: 1,
		Rouse: func(int) {}})
	if err != nil {
		t.Fatal(err)
	}
	x := message{kind: kindSegment, node: topology.MaxNodes, epoch: 1, number: 1, from: topology.MaxNodes,
		class: wire.Bulk, dest: 255, dests: 1}
	frame := r.sign(&x)
	if key := r.Signer(0, 1, frame); key != nil {
		t.Error("its signature would be verified")
	}
	if err := r.Receive(0, 1, frame); err != nil || r.Counts().Foreign != 1 {
		t.Errorf("%v, %+v", err, r.Counts())
	}
}

// FuzzReceive: a neighbour can send whatever it wants; nothing of it is delivered that was not sent.
func FuzzReceive(f *testing.F) {
	a, b, _ := two(f, 1)
	now := clock.Instant(2 * time.Second)
	a.Send(now, Message{From: 1, To: group.SetOf(2), Class: wire.Bounded, Bytes: []byte("here")})
	a.Send(now, Message{From: 1, To: group.SetOf(2), Class: wire.Bulk, Bytes: []byte("there")})
	for _, frame := range exchange(f, a, b, now) {
		f.Add(frame)
	}
	a.Tick(now + 1e9)
	b.Tick(now + 1e9)
	for _, frame := range exchange(f, a, b, now+1e9) {
		f.Add(frame)
	}
	_, b, got := two(f, 1)
	f.Fuzz(func(t *testing.T, frame []byte) {
		b.links[0].muted, *got = 0, nil
		for i := range 3 {
			_ = b.Signer(now, 1, frame)
			_ = b.Receive(now+clock.Instant(i)*1e8, 1, frame)
		}
		if len(*got) > 1 || len(*got) == 1 && (*got)[0] != "here" && (*got)[0] != "there" {
			t.Errorf("delivered %q", *got)
		}
	})
}
