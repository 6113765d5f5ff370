package datagram

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/wire"
)

// speak sends so many messages of several datagrams each, and returns the median of how long they took.
func speak(r *rig, messages int) time.Duration {
	r.arrived = nil
	for number := range messages {
		r.send(0, wire.Bounded, number, 20_000)
		r.until(r.now.Add(50 * time.Millisecond))
	}
	r.until(r.now.Add(5 * time.Second))
	took := r.latencies(1, wire.Bounded)
	if len(took) != messages {
		r.t.Fatalf("%d of %d messages arrive", len(took), messages)
	}
	return took[len(took)/2]
}

// TestJoinedGetLost: where datagrams that leave in one call get lost, and single ones arrive, they leave one by one, so
// that messages take no longer than elsewhere. Later joining is tried again.
func TestJoinedGetLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: time.Millisecond}}, 1)
	r.settle()
	r.until(r.now.Add(2 * time.Second)) // datagrams have their size
	usual := speak(r, 50)
	shared := r.ends[0].links[wire.Bounded-1].shared
	if !shared.Joins(r.now) {
		t.Fatal("datagrams leave one by one though none gets lost")
	}
	r.apart = true
	if took := speak(r, 50); took > 2*usual || shared.Joins(r.now) || !shared.LosesJoined() {
		t.Errorf("messages take %v, and %v where all arrive; joined %t", took, usual, shared.Joins(r.now))
	}
	r.apart = false
	r.until(r.now.Add(apartFor))
	if !shared.Joins(r.now) {
		t.Error("joining is never tried again")
	}
	if took := speak(r, 50); took > 2*usual || !shared.Joins(r.now) {
		t.Errorf("with a system that is mended messages take %v, and took %v; joined %t", took, usual, shared.Joins(r.now))
	}
}

// TestOtherLosses: a way that loses a third of everything is not blamed on joining for long.
func TestOtherLosses(t *testing.T) {
	t.Parallel()
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: time.Millisecond}}, 1)
	r.settle()
	count := 0
	r.mangle = func(_ int, p packet) [][]byte {
		if count++; count%3 == 0 {
			return nil
		}
		return [][]byte{p.body}
	}
	for range 20 {
		r.send(0, wire.Bounded, count, 20_000)
		r.until(r.now.Add(200 * time.Millisecond))
	}
	r.until(r.now.Add(5 * time.Second))
	if s := r.ends[0].links[wire.Bounded-1].shared; s.LosesJoined() {
		t.Error("joining is held to be the reason")
	}
}

// TestRefusalsAreNoLosses: a receiver that has no room for a moment, even if that is over before it has said so, does
// not make the sender believe that the way loses anything.
func TestRefusalsAreNoLosses(t *testing.T) {
	t.Parallel()
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: time.Millisecond}}, 1)
	r.settle()
	sender, receiver := r.ends[0].links[wire.Bounded-1], r.ends[1].links[wire.Bounded-1]
	count := 0
	r.mangle = func(to int, p packet) [][]byte {
		if to == 1 && p.class == wire.Bounded {
			count++
			if r.ends[1].full = count <= 30; count == 31 {
				receiver.Relieve(r.now)
			}
		}
		return [][]byte{p.body}
	}
	r.send(0, wire.Bounded, 1000, 60_000)
	r.until(r.now.Add(time.Second))
	speak(r, 10)
	if c := sender.Counters(); c.Lost != 0 || c.Repaired < 30 || !sender.shared.Joins(r.now) {
		t.Errorf("%+v; joined %t", c, sender.shared.Joins(r.now))
	}
}

// TestRoomIsLearned: a sender whose segments have all arrived does not wait for word that there is room, which is said
// once and may get lost.
func TestRoomIsLearned(t *testing.T) {
	t.Parallel()
	r := newRig(t, wan.Profile{Link: wan.Link{Delay: time.Millisecond}}, 1)
	r.settle()
	r.ends[1].full = true
	r.send(0, wire.Bounded, 1, 100)
	r.until(r.now.Add(10 * time.Millisecond))
	r.ends[1].full = false // there is some, and its owner waits for more before it says so
	r.until(r.now.Add(time.Second))
	receiver := r.ends[1].links[wire.Bounded-1]
	receiver.Relieve(r.now)
	receiver.Next(r.now, nil, false) // gets lost
	r.send(0, wire.Bounded, 2, 100)
	r.until(r.now.Add(time.Second))
	if got := len(r.once(1, wire.Bounded)); got != 2 {
		t.Errorf("%d of 2 messages arrive", got)
	}
}
