package core_test

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// customers are clients of r1, who number by the clock, in a group whose r4 is faulty.
type customers struct {
	*claim
	served  map[wire.ClientID]int
	refused []effect.Refusal // what r1 says
}

func newCustomers(t *testing.T) *customers {
	c := &customers{claim: newClaim(t, "group f=1 inflight=64 window=64"+quietly), served: map[wire.ClientID]int{}}
	c.stepped = func(id group.ID, out *effect.Output) {
		if id != 1 {
			return
		}
		c.refused = append(c.refused, out.Refused...)
		for _, d := range out.Deliver {
			c.refused = append(c.refused, d.Dropped...)
			for _, u := range d.Updates {
				c.served[u.Client]++
			}
		}
	}
	c.advance(clock.Instant(time.Second))
	return c
}

// clock is what clients number by.
func (c *customers) clock() uint64 { return uint64(int64(1000*time.Hour)+int64(c.now)) / 1000 }

// serves reports whether r1 gets an update of a client executed.
func (c *customers) serves(client wire.ClientID) bool {
	before := c.served[client]
	c.step(1, core.Input{Submit: []wire.Update{{Client: client, Seq: c.clock(), Payload: []byte("honest")}}})
	c.advance(c.now.Add(200 * time.Millisecond))
	return c.served[client] > before
}

// lie lets r4 introduce an update, numbered so far ahead.
func (c *customers) lie(client wire.ClientID, ahead time.Duration) {
	seq := c.clock() + uint64(ahead/time.Microsecond)
	c.step(4, core.Input{Submit: []wire.Update{{Client: client, Seq: seq, Payload: []byte("r4's")}}})
	c.advance(c.now.Add(5 * time.Millisecond))
}

// TestMadeUpClientsShutNobodyOut: r4 introduces more updates than there is room for, for clients that it made up, as
// far ahead as is allowed, or at the clock. The clients of others, new ones too, go on to be served.
//
//make:test-slow
func TestMadeUpClientsShutNobodyOut(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	const places = 16 // Limits.Sessions of script.start
	for _, ahead := range []time.Duration{9 * time.Minute, 0, -time.Minute} {
		c := newCustomers(t)
		if !c.serves(wire.ClientID{200, 1}) {
			t.Fatal("not served before")
		}
		for k := range 4 * places {
			c.lie(wire.ClientID{100, byte(k)}, ahead)
		}
		for _, after := range []time.Duration{0, time.Minute, 4 * time.Minute, 3 * time.Minute} {
			c.advance(c.now.Add(after))
			for name := byte(1); name <= 3; name++ {
				if !c.serves(wire.ClientID{200, name}) {
					t.Errorf("%v: client %d is not served after updates that were %v ahead", time.Duration(c.now), name, ahead)
				}
			}
		}
	}
}

// TestUpdatesInItsNameShutNoClientOut: where replicas vouch for updates, r4 introduces some in the name of a client
// that others serve. The client goes on to be served.
func TestUpdatesInItsNameShutNoClientOut(t *testing.T) {
	t.Parallel()
	c, client := newCustomers(t), wire.ClientID{7}
	if !c.serves(client) {
		t.Fatal("not served before")
	}
	c.lie(client, 9*time.Minute)
	c.lie(client, time.Second)
	for _, after := range []time.Duration{100 * time.Millisecond, time.Minute, 7 * time.Minute} {
		c.advance(c.now.Add(after))
		if !c.serves(client) {
			t.Errorf("%v: the client is not served", time.Duration(c.now))
		}
	}
}

// TestNoRoomAtOneOrigin: r4, whose share is full, introduces an update that a client has handed to r1, too. Nobody
// but r4 says that there is no room, so the client does not take it for refused while r1 gets it executed.
func TestNoRoomAtOneOrigin(t *testing.T) {
	t.Parallel()
	c := newCustomers(t)
	for k := range 20 {
		c.lie(wire.ClientID{100, byte(k)}, 0)
	}
	u := wire.Update{Client: wire.ClientID{7}, Seq: c.clock(), Payload: []byte("honest")}
	c.step(4, core.Input{Submit: []wire.Update{u}})
	c.advance(c.now.Add(200 * time.Millisecond))
	if c.served[u.Client] > 0 || len(c.refused) > 0 {
		t.Fatalf("executed %d times, and r1 says %v; want neither", c.served[u.Client], c.refused)
	}
	c.step(1, core.Input{Submit: []wire.Update{u}})
	c.advance(c.now.Add(200 * time.Millisecond))
	if c.served[u.Client] != 1 || len(c.refused) > 0 {
		t.Errorf("executed %d times, want once; r1 says %v", c.served[u.Client], c.refused)
	}
}
