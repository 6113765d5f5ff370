package mesh

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/sys/address"
	"github.com/primebft/prime/internal/sys/throttle"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/internal/seal"
)

// Buffer sizes that are requested from the kernel. Linux caps a request, and then doubles it to allow for its overhead.
const (
	// socketBuffer is the receive buffer of each socket.
	socketBuffer = 4 << 20
	// classSendBuffer, Linux's default for one socket, is divided among the lanes of a class. More would only lengthen
	// the queue at a slow interface, in which TIMELY datagrams wait too.
	classSendBuffer = 104 << 10
	// minSendBuffer is the smallest share of a lane.
	minSendBuffer = 16 << 10
)

// datagramClasses are the classes that go over datagrams. BULK is state transfer: it has no deadline, and TCP is good at it.
var datagramClasses = [...]transport.Class{transport.Timely, transport.Bounded, transport.Recon}

// Discards are datagrams that were thrown away before they were known to be a peer's, by reason. None of them was answered.
type Discards struct {
	Strangers uint64 // from an address at which no peer is configured
	Malformed uint64 // of a wrong length or header
	Unknown   uint64 // of a session that does not exist
	Forged    uint64 // not made by the peer
	Replayed  uint64 // seen before, or too old to tell
}

// discards counts them.
type discards struct{ strangers, malformed, unknown, forged, replayed atomic.Uint64 }

func (d *discards) load() Discards {
	return Discards{d.strangers.Load(), d.malformed.Load(), d.unknown.Load(), d.forged.Load(), d.replayed.Load()}
}

// socket is one of the UDP sockets on the mesh's port.
type socket struct {
	conn  vnet.PacketConn
	raw   syscall.RawConn // for direct system calls; nil if it has no descriptor
	index int             // among the sockets at its address, which is also the kernel's order
	at    netip.Addr
}

// sockets send and receive datagrams. Where several can share a port, each lane has its own, so that peers and classes
// share no kernel buffer: a datagram occupies the send buffer until it has left the machine, however slow its path is.
// The first sockets, one per class, then receive only datagrams of unknown sessions. Every socket is read, and accepts
// the datagrams of any session. On other systems, one socket serves all lanes. Each address of the listener has such a
// set of sockets.
type sockets struct {
	all   []*socket
	whole bool // the system cuts none up, so that it can be found out how large they may be
	joins bool // the system takes and gives several datagrams in one call
}

// route directs the datagrams of a session to a socket.
type route struct {
	session uint32
	socket  int
}

// sessions are those of all peers, by what packets say of theirs.
type sessions struct {
	mu  sync.RWMutex
	all map[seal.Header]*session
}

// add registers a session; false if another one has its number.
func (t *sessions) add(s *session) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := s.header()
	if t.all == nil {
		t.all = map[seal.Header]*session{}
	}
	if t.all[k] != nil {
		return false
	}
	t.all[k] = s
	return true
}

func (t *sessions) remove(s *session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.all, s.header())
}

func (t *sessions) find(h seal.Header) *session {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.all[h]
}

func (t *sessions) routes() []route {
	t.mu.RLock()
	defer t.mu.RUnlock()
	routes := make([]route, 0, len(t.all))
	for h, s := range t.all {
		routes = append(routes, route{h.Session, s.lane.socket.index})
	}
	return routes
}

// steerSessions makes the kernel deliver the datagrams of each current session to its lane's socket. Unlike an address,
// a session number is unknown to the other peers, and survives address translation.
func (m *Mesh) steerSessions() {
	m.steering.Lock()
	defer m.steering.Unlock()
	if err := m.sockets.steer(m.sessions.routes()); err != nil {
		m.warn(0, "cannot give each peer its own receive buffer; if the cause is memory, raise net.core.optmem_max",
			slog.String("cause", err.Error()))
	}
}

// openSockets opens the sockets at the addresses at which connections are taken.
func (m *Mesh) openSockets() error {
	opened, peers := sockets{whole: true, joins: true}, m.names()
	for _, bound := range address.Bound(m.listener) {
		at, ok := bound.(*net.TCPAddr)
		if !ok {
			return fmt.Errorf("%s is not a TCP address", bound)
		}
		s, err := bindSockets(at.AddrPort(), len(peers))
		if err != nil {
			opened.closeAll()
			return err
		}
		opened.all, opened.whole = append(opened.all, s.all...), opened.whole && s.whole
	}
	_ = opened.steer(nil) // the first session reports a failure
	for _, one := range opened.all {
		_ = one.conn.SetReadBuffer(socketBuffer)
		opened.joins = joins(one.conn) && opened.joins
	}
	for i, id := range peers {
		for j, c := range datagramClasses {
			l := m.peers[id].lane(c)
			l.takeSockets(opened.all, (1+i)*len(datagramClasses)+j)
			if l.socket != nil {
				l.tuneSockets(max(minSendBuffer, classSendBuffer/len(peers)))
			} else {
				l.takeSockets(opened.all, 0)
			}
		}
	}
	m.sockets = opened
	return nil
}

// takeSockets gives the lane the first socket of each IP version that has an index, if there is one.
func (l *lane) takeSockets(all []*socket, index int) {
	for _, s := range all {
		switch {
		case s.index != index:
		case l.socket == nil:
			l.socket, l.otherSocket = s, s
		case l.otherSocket == l.socket && s.at.Is4() != l.socket.at.Is4():
			l.otherSocket = s
		}
	}
}

// socketFor returns the socket that sends to an address.
func (l *lane) socketFor(to netip.AddrPort) *socket {
	if to.Addr().Unmap().Is4() == l.socket.at.Is4() {
		return l.socket
	}
	return l.otherSocket
}

// tuneSockets sets the send buffer and the code point of sockets that only this lane uses.
func (l *lane) tuneSockets(sendBuffer int) {
	l.sendBuffer = sendBuffer
	l.setSendBuffer(sendBuffer)
	for _, s := range [...]*socket{l.socket, l.otherSocket} {
		if s.raw != nil && l.peer.mesh.o.Network.DSCP {
			_ = s.raw.Control(func(fd uintptr) { markPackets(int(fd), trafficClass(l.class)) })
		}
	}
}

func (s *sockets) add(conn vnet.PacketConn) {
	raw, _ := conn.SyscallConn()
	s.all = append(s.all, &socket{conn, raw, len(s.all), conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()})
}

// closeAll closes every socket.
func (s *sockets) closeAll() {
	for _, one := range s.all {
		_ = one.conn.Close()
	}
}

// receiveLoop reads datagrams of a socket until it is closed. What is not a peer's is thrown away without an answer and without
// taking memory, the cheap tests first.
func (m *Mesh) receiveLoop(conn vnet.PacketConn) {
	body := make([]byte, 0, datagram.Payload)
	readDirectly(conn, func(packet []byte, from netip.AddrPort) { m.receive(packet, from, body) })
	packets, control := make([]byte, runBytes), make([]byte, controlBytes)
	for {
		n, words, _, from, err := conn.ReadMsgUDPAddrPort(packets, control)
		if err != nil {
			if errors.Is(err, net.ErrClosed) || m.ctx.Err() != nil {
				return
			}
			m.warn(0, "cannot read datagrams", slog.String("cause", throttle.Clip(err.Error())))
			select {
			case <-time.After(time.Millisecond):
			case <-m.ctx.Done():
				return
			}
			continue
		}
		split(packets[:n], lengthOf(control[:words]), func(packet []byte) { m.receive(packet, from, body) })
	}
}

// receive takes a datagram.
func (m *Mesh) receive(packet []byte, from netip.AddrPort, body []byte) {
	if !m.gate.knows(from.Addr().Unmap().WithZone("")) {
		m.discards.strangers.Add(1)
		m.resolver.hurry()
		return
	}
	h, err := seal.Parse(packet)
	if err != nil || len(packet) > datagram.Payload {
		m.discards.malformed.Add(1)
		return
	}
	s := m.sessions.find(h)
	if s == nil {
		m.discards.unknown.Add(1)
		return
	}
	switch err := s.receive(packet, body); {
	case errors.Is(err, seal.ErrForged):
		m.discards.forged.Add(1)
	case errors.Is(err, seal.ErrReplayed):
		m.discards.replayed.Add(1)
	}
}

// Discards are the datagrams that were thrown away so far.
func (m *Mesh) Discards() Discards { return m.discards.load() }
