package memnet

import (
	"bytes"
	"errors"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vnet"
)

// packetConn is a UDP socket. It ignores control messages.
type packetConn struct {
	net      *Network
	at       netip.AddrPort
	inbox    []packet
	closed   bool
	readable signal
}

// ListenUDP implements vnet.Network. Of the sockets that share an address, the oldest receives.
func (n *Network) ListenUDP(at netip.AddrPort) (vnet.PacketConn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := &packetConn{net: n, at: n.withPort(specific(at.Addr()), at.Port())}
	if n.host(c.at.Addr()).state != running {
		return nil, opError("listen", c.LocalAddr(), syscall.ENETDOWN)
	}
	n.udp[c.at] = append(n.udp[c.at], c)
	return c, nil
}

func (c *packetConn) LocalAddr() net.Addr                   { return net.UDPAddrFromAddrPort(c.at) }
func (c *packetConn) SetReadBuffer(int) error               { return errors.ErrUnsupported }
func (c *packetConn) SyscallConn() (syscall.RawConn, error) { return nil, errors.ErrUnsupported }

func (c *packetConn) ReadMsgUDPAddrPort(b, _ []byte) (n, controlBytes, flags int, from netip.AddrPort, err error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for !c.closed {
		now := time.Now()
		if reached(nextArrival(c.inbox), now) {
			p := pop(&c.inbox)
			return copy(b, p.data), 0, 0, p.from, nil
		}
		c.readable.wait(&c.net.mu, now, nextArrival(c.inbox))
	}
	return 0, 0, 0, from, opError("read", c.LocalAddr(), net.ErrClosed)
}

func (c *packetConn) WriteMsgUDPAddrPort(b, _ []byte, to netip.AddrPort) (n, controlBytes int, err error) {
	n, err = c.WriteToUDPAddrPort(b, to)
	return n, 0, err
}

func (c *packetConn) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return 0, opError("write", c.LocalAddr(), net.ErrClosed)
	}
	if bound := c.net.udp[netip.AddrPortFrom(to.Addr().Unmap(), to.Port())]; len(bound) > 0 {
		bound[0].receive(packet{bytes.Clone(b), time.Now().Add(c.net.Latency), c.at})
	}
	return len(b), nil
}

func (c *packetConn) receive(p packet) {
	if len(c.inbox) == 0 {
		c.readable.notify()
	}
	if len(c.inbox) < maxPackets {
		c.inbox = append(c.inbox, p)
	}
}

func (c *packetConn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return opError("close", c.LocalAddr(), net.ErrClosed)
	}
	c.release()
	return nil
}

func (c *packetConn) release() {
	c.closed, c.inbox = true, nil
	c.net.udp[c.at] = slices.DeleteFunc(c.net.udp[c.at], func(other *packetConn) bool { return other == c })
	if len(c.net.udp[c.at]) == 0 {
		delete(c.net.udp, c.at)
	}
	c.readable.notify()
}
