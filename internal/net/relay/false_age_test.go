package relay

import (
	"crypto/ed25519"
	"encoding/binary"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestFalseAgeStopsNoCorrectPath has two disjoint paths, 1-2-4 and 1-3-4, and a link 2-3. Node 2 is faulty. It gives
// node 4 nothing, and gives node 3 each message with a false age, before the copy on the longer link 1-3 arrives.
// docs/spec/overlay.md promises delivery, with two paths and with flooding.
func TestFalseAgeStopsNoCorrectPath(t *testing.T) {
	for _, paths := range []int{2, 0} {
		for _, lies := range []bool{false, true} {
			if got := deliveredDespiteFalseAge(t, paths, lies); got != 20 {
				t.Errorf("paths %d, false age %v: %d of 20 messages arrive", paths, lies, got)
			}
		}
	}
}

func deliveredDespiteFalseAge(t *testing.T, paths int, lies bool) (got int) {
	const ms = time.Millisecond
	top := &topology.Topology{Serial: 1, Links: []topology.Link{
		{A: 1, B: 2, Least: 5 * ms}, {A: 1, B: 3, Least: 20 * ms},
		{A: 2, B: 3, Least: 5 * ms}, {A: 2, B: 4, Least: 10 * ms}, {A: 3, B: 4, Least: 10 * ms}}}
	for id := 1; id <= 4; id++ {
		site := string(rune('a' + id))
		top.Sites = append(top.Sites, topology.Site{Name: site, Replicas: []int{id}})
		top.Nodes = append(top.Nodes, topology.Node{ID: id, Site: site, PublicKey: key(id).Public().(ed25519.PublicKey)})
	}
	now := clock.Instant(time.Second)
	var nodes [5]*Relay
	for id := 1; id <= 4; id++ {
		r, err := New(now, Options{Self: id, Topology: top, Key: key(id), Epoch: 1, Rouse: func(int) {},
			Paths: [wire.Classes]int{paths, paths, paths, paths}, Deliver: func(*Delivery) { got++ }})
		if err != nil {
			t.Fatal(err)
		}
		r.Attach(now, group.SetOf(group.ID(id)))
		for _, other := range r.Neighbours() {
			r.Up(now, other)
		}
		nodes[id] = r
	}
	due := map[clock.Instant][]func(){}
	var send func(from, to int, f []byte)
	send = func(from, to int, f []byte) {
		at := now.Add(top.Link(from, to).Least)
		due[at] = append(due[at], func() {
			if to != 2 || f[0] != kindAged {
				if err := nodes[to].Receive(now, from, f); err != nil {
					t.Fatal(err)
				}
			} else if lies {
				binary.LittleEndian.PutUint16(f[1:], uint16((mostLife-6*ms)/ms))
				send(2, 3, f)
			}
		})
	}
	for step := range 2000 {
		now = now.Add(ms)
		for _, arrive := range due[now] {
			arrive()
		}
		if step >= 1200 && step < 1400 && step%10 == 0 {
			nodes[1].Send(now, Message{From: 1, To: group.SetOf(4), Class: wire.Bounded, Bytes: []byte("x")})
		}
		for id := 1; id <= 4; id++ {
			nodes[id].Tick(now)
			for _, to := range nodes[id].Neighbours() {
				for c := wire.Timely; c <= wire.Recon; c++ {
					for f := nodes[id].Next(now, to, c); f != nil; f = nodes[id].Next(now, to, c) {
						send(id, to, f)
					}
				}
			}
		}
	}
	return got
}
