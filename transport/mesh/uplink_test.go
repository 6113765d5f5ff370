package mesh

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/net/schedule"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/transport"
)

const (
	testUplinkBits = 9_500_000
	largeFrame     = 128 << 10 // too large for datagrams
)

var datagramModes = []config.Datagrams{config.DatagramsAuto, config.DatagramsOff}

// runPaced starts all replicas with paced uplinks.
func (c *cluster) runPaced(t *testing.T, mode config.Datagrams) (all []*replica) {
	for _, p := range c.peers {
		all = append(all, c.run(t, p.ID, func(o *Options) {
			o.Network.UplinkBits, o.Network.Datagrams = testUplinkBits, mode
		}))
	}
	for _, r := range all[1:] {
		upBy(t, mode == config.DatagramsAuto, all[0], r)
	}
	return all
}

// On real sockets, frames for two peers arrive no sooner than the uplink allows.
func TestUplinkOnSockets(t *testing.T) {
	t.Parallel()
	for _, mode := range datagramModes {
		r := newCluster(t, 3).runPaced(t, mode)
		began := time.Now()
		for to := 2; to <= 3; to++ {
			r[0].Send(to, numbered(transport.Bounded, 0, largeFrame))
			r[0].Send(to, numbered(transport.Recon, 0, largeFrame/2))
		}
		transporttest.Eventually(t, "all frames", func() bool { return r[1].frames(1) == 2 && r[2].frames(1) == 2 })
		if bits := 3 * largeFrame * 8 / time.Since(began).Seconds(); bits > testUplinkBits {
			t.Errorf("datagrams %s: %.0f bit/s, want at most %d", mode, bits, testUplinkBits)
		}
	}
}

// Large and small frames for two peers fill the uplink evenly, and urgent frames overtake them.
func TestUplinkIsPaced(t *testing.T) {
	for _, mode := range datagramModes {
		network := memnet.New()
		network.Latency = time.Millisecond
		vtime.TestOn(t, network, func(t *testing.T) {
			c := &cluster{first: make([]net.Listener, 4)}
			for id := 1; id <= 4; id++ {
				c.peers = append(c.peers, Peer{ID: id, Address: fmt.Sprintf("127.0.0.1:%d", 7100+id),
					PublicKey: testKey(id).Public().(ed25519.PublicKey)})
			}
			r := c.runPaced(t, mode)
			after(time.Second)
			r[0].Send(2, numbered(transport.Bounded, 0, largeFrame))
			for i := range 200 {
				r[0].Send(3, numbered(transport.Recon, i, 1000))
			}
			after(20 * time.Millisecond)
			urgent := transport.Timely
			if mode == config.DatagramsAuto {
				urgent = transport.Bounded // even a vote in the same lane
			}
			for i := 1; i <= 8; i++ {
				before := r[0].peer(2).SentBytes + r[0].peer(3).SentBytes
				r[0].Send(2, numbered(urgent, i, 100))
				r[0].Send(4, numbered(transport.Timely, i, 100))
				after(7 * time.Millisecond)
				if r[1].frames(1) != i || r[3].frames(1) != i {
					t.Fatalf("datagrams %s: r2 has %d frames, r4 %d; want %d", mode, r[1].frames(1), r[3].frames(1), i)
				}
				after(13 * time.Millisecond)
				bits := (r[0].peer(2).SentBytes + r[0].peer(3).SentBytes - before) * 8 * 50
				if bits < 0.8*testUplinkBits || bits > 1.1*testUplinkBits {
					t.Fatalf("datagrams %s: %d bit/s during 20 ms, want %d", mode, bits, testUplinkBits)
				}
			}
		})
	}
}

// stall gives a lane a connection whose writer takes nothing.
func stall(l *lane) *link {
	conn := l.peer.mesh.newLink(nil, nil)
	l.install(conn)
	return conn
}

// A peer that stops reading cannot save up the rate for one burst, and datagrams pass its stream.
func TestStalledStreamSavesNoRate(t *testing.T) {
	inVirtualTime(t, 8e6, time.Millisecond, func(t *testing.T, v *virtual) {
		l := v.meshes[0].peers[2].lane(transport.Recon)
		conn := stall(l)
		v.meshes[0].Send(2, numbered(l.class, 0, largeFrame))
		v.meshes[0].Send(2, numbered(l.class, 1, 100))
		after(time.Second)
		if v.meshes[1].Peers()[0].RecvCount != 1 {
			t.Error("a small frame waits for the stream")
		}
		if pieces, _ := l.drainTo(conn, false, true, nil); len(pieces) != 8 {
			t.Errorf("%d pieces leave at once, want the 8 of 10 ms", len(pieces))
		}
	})
}

// While only datagrams get through, large frames wait for a connection. If none comes, the status says so.
func TestBlockedTCP(t *testing.T) {
	inVirtualTime(t, 0, time.Millisecond, func(t *testing.T, v *virtual) {
		m := v.meshes[0]
		l := m.peers[2].lane(transport.Recon)
		m.Send(2, numbered(l.class, 0, largeFrame))
		after(time.Second)
		conn := stall(l)
		after(time.Millisecond)
		if pieces, _ := l.drainTo(conn, false, true, nil); len(pieces) != 1 || !m.Peers()[0].Connected {
			t.Errorf("%d frames leave after a reconnection: %+v", len(pieces), m.Peers()[0])
		}
		l.peer.mu.Lock()
		l.drop(errors.New("blocked"))
		l.peer.mu.Unlock()
		const frames = 200
		large := numbered(l.class, 0, largeFrame)
		for range frames {
			m.Send(2, large)
			after(time.Millisecond)
		}
		m.Send(2, numbered(l.class, 0, 100))
		after(time.Second)
		if s := m.Peers()[0]; s.Queued > m.o.Network.BudgetBytes || v.meshes[1].Peers()[0].RecvCount != 1 {
			t.Errorf("the budget is exceeded, or a small frame waits: %+v", s)
		}
		after(2 * m.o.WriteTimeout)
		if s := m.Peers()[0]; s.Connected || !strings.Contains(s.Why, "need TCP") || s.Dropped != frames || s.Queued > 0 {
			t.Errorf("without TCP: %+v", s)
		}
	})
}

// largeSupply has 200 large frames of one class.
type largeSupply struct {
	class transport.Class
	taken atomic.Int64
}

func (s *largeSupply) Waits(_ int, c transport.Class) bool {
	return c == s.class && s.taken.Load() < 200
}

func (s *largeSupply) Next(int, transport.Class) []byte {
	s.taken.Add(1)
	return make([]byte, largeFrame)
}

// Large frames stay in the supply, which is fair between sources, until TLS can take them.
func TestLargeFramesStayInTheSupply(t *testing.T) {
	for _, class := range []transport.Class{transport.Bounded, transport.Recon} {
		s := &largeSupply{class: class}
		inVirtualTime(t, 0, time.Millisecond, func(t *testing.T, v *virtual) {
			l := v.meshes[0].peers[2].lane(class)
			conn := stall(l)
			l.peer.mu.Lock()
			o := &v.meshes[0].o
			o.Supply = s
			l.peer.queue = schedule.New(schedule.Options{BudgetBytes: o.Network.BudgetBytes, Supply: supply{s, 2}})
			l.peer.mu.Unlock()
			v.meshes[0].Rouse(2)
			for want := int64(4); want <= 6; want++ {
				after(time.Second)
				if got := s.taken.Load(); got != want {
					t.Errorf("%s: %d frames have left the supply, want %d", class, got, want)
				}
				l.drainTo(conn, false, true, nil)
			}
		})
	}
}
