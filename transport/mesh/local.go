package mesh

import (
	"net"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/primebft/prime/internal/sys/address"
)

// A machine may have several addresses. Peers know this replica by one of them, and take connections and datagrams
// from no other. So it connects from that one, and the datagrams of a link leave from the address that its connection
// has here.

// from is how peers know this machine.
func (m *Mesh) from() *address.Source {
	return &address.Source{
		Host: m.host, Listens: addrPort(m.listener.Addr()).Addr(), Patience: m.o.Network.Handshake / 4, Lookup: m.lookup,
	}
}

// source tells the system to let datagrams leave from the local address of a connection; nil if their sockets are
// bound to it.
func (l *lane) source(conn net.Conn) []byte {
	local := addrPort(conn.LocalAddr())
	at := local.Addr()
	switch {
	case !at.IsValid() || at == l.socketFor(local).at:
		return nil
	case at.Is4():
		return (&ipv4.ControlMessage{Src: at.AsSlice()}).Marshal()
	}
	return (&ipv6.ControlMessage{Src: at.AsSlice()}).Marshal()
}

// write gives a datagram to the system. If that cannot let it leave from a certain address, it chooses one. It waits
// while the lane's send buffer is full.
func (l *lane) write(o outgoing) {
	s := l.socketFor(o.to)
	if writeDirectly(s.raw, o.packet, o.from, o.to) {
		return
	}
	defer l.timeWrite(time.Now())
	conn := s.conn
	if o.from != nil {
		if _, _, err := conn.WriteMsgUDPAddrPort(o.packet, o.from, o.to); err == nil {
			return
		}
	}
	_, _ = conn.WriteToUDPAddrPort(o.packet, o.to)
}
