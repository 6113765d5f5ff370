package mesh

import (
	"bytes"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/seal"
)

// unread returns a mesh of n replicas whose sockets are open, but not read.
func unread(t *testing.T, n int) *Mesh {
	t.Helper()
	o := newCluster(t, n).options(1)
	m, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	m.listener = o.Listener
	if err := m.openSockets(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.sockets.closeAll)
	return m
}

// arrivesAt sends a datagram to the mesh's port from a new port, and requires it to be the next one at a socket.
func arrivesAt(t *testing.T, m *Mesh, packet []byte, s *socket) {
	t.Helper()
	from, err := net.Dial("udp", m.listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	if _, err := from.Write(packet); err != nil {
		t.Fatal(err)
	}
	conn, got := s.conn.(*net.UDPConn), make([]byte, 100)
	_ = conn.SetReadDeadline(time.Now().Add(30 * time.Second))
	if n, err := conn.Read(got); err != nil || !bytes.Equal(got[:n], packet) {
		t.Fatalf("% x did not arrive at socket %d: %v", packet, s.index, err)
	}
}

func (s *socket) option(level, name int) (value int) {
	_ = s.raw.Control(func(fd uintptr) { value, _ = unix.GetsockoptInt(int(fd), level, name) })
	return value
}

// TestEachClassHasItsSocket checks that datagrams of unknown sessions never arrive at a lane's socket.
func TestEachClassHasItsSocket(t *testing.T) {
	t.Parallel()
	m := unread(t, 4)
	for class, index := range map[transport.Class]int{
		transport.Timely: 0, transport.Bounded: 1, transport.Recon: 2, transport.Bulk: 0,
	} {
		sealer, _ := seal.New(0, make([]byte, seal.SecretSize), seal.Lane{Class: class}, 2, 1)
		for range 20 {
			arrivesAt(t, m, sealer.Seal(0, nil, []byte("x")), m.sockets.all[index])
		}
	}
	arrivesAt(t, m, []byte{0xff}, m.sockets.all[0])
}

// TestEachLaneHasItsSocket checks that no two lanes share a send or receive buffer, also in the largest cluster.
func TestEachLaneHasItsSocket(t *testing.T) {
	t.Parallel()
	for n, sendBuffer := range map[int]int{5: 52 << 10, group.MaxReplicas: 32 << 10} {
		m, exported := unread(t, n), make([]byte, seal.SecretSize)
		packets := map[*socket][]byte{}
		for _, id := range m.names() {
			for _, class := range datagramClasses {
				l := m.peers[id].lane(class)
				if packets[l.socket] != nil || l.socket.index < len(datagramClasses) {
					t.Fatalf("%s of r%d shares socket %d", class, id, l.socket.index)
				}
				if got := l.socket.option(unix.IPPROTO_IP, unix.IP_TOS); got != trafficClass(class) {
					t.Errorf("%s: traffic class %#x, want %#x", class, got, trafficClass(class))
				}
				if got := l.socket.option(unix.SOL_SOCKET, unix.SO_SNDBUF); got != sendBuffer {
					t.Errorf("n = %d: send buffer of %d bytes, want %d", n, got, sendBuffer)
				}
				s := &session{lane: l}
				s.prepare(0, exported)
				m.sessions.add(s)
				sealer, _ := seal.New(0, exported, seal.Lane{Class: class}, id, 1)
				packets[l.socket] = sealer.Seal(0, nil, []byte("x"))
			}
		}
		m.steerSessions()
		for s, packet := range packets {
			arrivesAt(t, m, packet, s)
		}
	}
}

// TestStuckSocketDelaysOnePeer stops the reading of one peer's datagrams. Those of another peer still arrive.
func TestStuckSocketDelaysOnePeer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3)
	r1, r2, r3 := c.run(t, 1, withDatagrams), c.run(t, 2, withDatagrams), c.run(t, 3, withDatagrams)
	upBy(t, true, r1, r2)
	upBy(t, true, r1, r3)
	r1.peers[3].mu.Lock() // the goroutine that reads r3's next datagram waits for it
	defer r1.peers[3].mu.Unlock()
	send := func(from *replica) { // a datagram that r1 counts as forged, and that cannot fall back to TLS
		p := from.peers[1]
		p.mu.Lock()
		defer p.mu.Unlock()
		s := p.lane(transport.Timely).sessions[0]
		packet := s.sealer.Seal(from.clock.Now(), nil, []byte("x"))
		packet[len(packet)-1]++
		s.lane.write(outgoing{packet: packet, to: s.to})
	}
	send(r3)
	send(r2)
	transporttest.Eventually(t, "r2's datagram to be read", func() bool { return r1.Discards().Forged > 0 })
}
