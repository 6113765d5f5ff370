package mesh

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/transport"
)

// stream is what a replica has got of numbered frames of one class.
type stream struct {
	mu   sync.Mutex
	next int
	lost int
	late int // frames that came after later ones, or twice
}

func (s *stream) take(_ int, c transport.Class, frame []byte) {
	if c != transport.Bounded {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	n := number(frame)
	if n < s.next {
		s.late++
		return
	}
	s.lost += n - s.next
	s.next = n + 1
}

func (s *stream) state() (next, lost, late int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next, s.lost, s.late
}

// TestConnectionsAreReplaced: connections that are old, or have carried much, are replaced one after the other, by
// the replica that dials, or else by the other. Frames go on, and none is lost, repeated or overtaken; but on a link
// with a rate that which the other is sending may be lost, as whenever a connection ends.
func TestConnectionsAreReplaced(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		by   int
		wear func(*Mesh)
		bits int64
	}{
		"old":                        {1, ageBy(renewAge), 0},
		"old, on a link with a rate": {1, ageBy(renewAge), 400e6},
		"old, and the peer does not": {2, ageBy(renewByOther * renewAge), 0},
		"used up":                    {1, useUp, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			replaced(t, c.by, c.wear, c.bits)
		})
	}
}

// ageBy makes everything that a mesh has older.
func ageBy(d time.Duration) func(*Mesh) {
	return func(m *Mesh) { m.clock.Pretend(clock.Jumps{Slept: d}) }
}

// useUp makes the connections of a mesh carry as much as they may.
func useUp(m *Mesh) {
	for _, l := range m.peers[3-m.o.Self].lanes {
		if n := l.current(); n != nil {
			n.records.Add(renewRecords)
		}
	}
}

// streaming is two meshes that speak over TLS alone, and what they get.
func streaming(t *testing.T, bits int64, streams *[2]stream) (meshes [2]*Mesh) {
	t.Helper()
	c := newCluster(t, 2)
	for i := range meshes {
		o := c.options(i + 1)
		o.Network.Datagrams, o.Network.RateBits = config.DatagramsOff, bits
		m, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		if err := m.Start(streams[i].take); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		meshes[i] = m
	}
	transporttest.Eventually(t, "the links", func() bool {
		return meshes[0].Peers()[0].Connected && meshes[1].Peers()[0].Connected
	})
	return meshes
}

func replaced(t *testing.T, by int, wear func(*Mesh), bits int64) {
	var streams [2]stream
	meshes := streaming(t, bits, &streams)
	m := meshes[by-1]
	wear(m)
	sent := 0
	send := func() { // keeps a few frames under way in both directions
		for range 20 {
			for i := range streams {
				if next, _, _ := streams[i].state(); sent-next > 200 {
					return
				}
			}
			for i, from := range meshes {
				from.Send(2-i, numbered(transport.Bounded, sent, 3000))
			}
			sent++
		}
	}
	lanes := m.peers[3-by].lanes[:transport.Recon]
	var first, now [transport.Recon]*link
	for i, l := range lanes {
		first[i] = l.current()
	}
	for replaced := 1; replaced <= len(lanes); replaced++ {
		m.renew()
		transporttest.Eventually(t, "one more connection to be replaced", func() bool {
			send()
			count := 0
			for i, l := range lanes {
				if now[i] = l.current(); now[i] != nil && now[i] != first[i] {
					count++
				}
			}
			if count > replaced {
				t.Fatalf("%d connections are replaced at once", count-replaced+1)
			}
			return count == replaced
		})
	}
	m.renew() // nothing is left to do
	last := sent
	for i := range streams {
		transporttest.Eventually(t, "all frames", func() bool {
			send()
			next, _, _ := streams[i].state()
			return next > last
		})
		spared := by == 1 && i == 0 && bits > 0 // the other is sending on a link with a rate
		if _, lost, late := streams[i].state(); late > 0 || lost > 0 && !spared {
			t.Errorf("r%d: %d frames were lost, %d were repeated or overtaken", i+1, lost, late)
		}
	}
	for i, l := range lanes {
		if l.current() != now[i] {
			t.Error("a new connection is replaced")
		}
	}
}

// TestOldConnectionDoesNotEnd: a peer that does not read to the end of the old connection leaves time to begin the
// next.
func TestOldConnectionDoesNotEnd(t *testing.T) {
	inVirtualTime(t, 0, time.Millisecond, func(t *testing.T, v *virtual) {
		m := v.meshes[0]
		l := m.peers[2].lane(transport.Timely)
		here, there := net.Pipe()
		defer there.Close()
		old := m.newLink(nil, here)
		l.peer.mu.Lock()
		l.link = old
		l.peer.mu.Unlock()
		ctx, cancel := context.WithTimeout(t.Context(), m.o.Network.Handshake)
		defer cancel()
		after(m.o.Network.Handshake / 5) // to connect
		l.depart(ctx)
		end, _ := ctx.Deadline()
		if left := time.Until(end); left < m.o.Network.Handshake/10 {
			t.Errorf("%v are left of %v", left, m.o.Network.Handshake)
		}
	})
}

// TestLifetimes: connections that are made together do not end together.
func TestLifetimes(t *testing.T) {
	t.Parallel()
	least, most := renewAge, time.Duration(0)
	for range 100 {
		age := lifetime()
		least, most = min(least, age), max(most, age)
	}
	if least < renewAge*3/4 || most > renewAge || most-least < renewAge/8 {
		t.Errorf("connections live from %v to %v", least, most)
	}
}
