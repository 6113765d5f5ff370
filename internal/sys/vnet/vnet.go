// Package vnet is the only way in which the library opens sockets and resolves names, so that tests can run whole
// replicas on a network in memory.
//
// In production its functions return the sockets of package net, unwrapped. Code that sets socket options or makes its
// own system calls asks a socket for its descriptor, and must also work without one.
package vnet

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
)

// Network replaces the operating system's network. Its addresses and errors have the types of package net.
type Network interface {
	// Dial connects over "tcp" or "unix". from is nil if the caller accepts any local address.
	Dial(ctx context.Context, from net.Addr, network, address string) (Stream, error)
	// Listen returns a listener whose connections are Streams.
	Listen(network, address string) (net.Listener, error)
	// ListenUDP binds a socket. Several sockets may share an address.
	ListenUDP(at netip.AddrPort) (PacketConn, error)
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Stream is a TCP or Unix connection.
type Stream interface {
	net.Conn
	CloseWrite() error
}

// PacketConn is a UDP socket. Its methods behave like those of net.UDPConn.
type PacketConn interface {
	ReadMsgUDPAddrPort(b, control []byte) (n, controlBytes, flags int, from netip.AddrPort, err error)
	WriteMsgUDPAddrPort(b, control []byte, to netip.AddrPort) (n, controlBytes int, err error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	SetReadBuffer(bytes int) error
	LocalAddr() net.Addr
	Close() error
	// SyscallConn fails if the socket has no descriptor.
	SyscallConn() (syscall.RawConn, error)
}

// replacement is nil in production.
var replacement atomic.Pointer[Network]

// Use replaces the network of the whole process until restore is called. A test that calls it cannot run in parallel
// with other tests that use the network.
func Use(n Network) (restore func()) {
	former := replacement.Swap(&n)
	return func() { replacement.Store(former) }
}

// Dial is d.DialContext. d may be nil.
func Dial(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) {
	if d == nil {
		d = &net.Dialer{}
	}
	if n := replacement.Load(); n != nil {
		return (*n).Dial(ctx, d.LocalAddr, network, address)
	}
	return d.DialContext(ctx, network, address)
}

// Listen is net.Listen.
func Listen(network, address string) (net.Listener, error) {
	if n := replacement.Load(); n != nil {
		return (*n).Listen(network, address)
	}
	return net.Listen(network, address)
}

// ListenUDP binds a UDP socket. control is that of net.ListenConfig, and may be nil.
func ListenUDP(at netip.AddrPort, control func(network, address string, c syscall.RawConn) error) (PacketConn, error) {
	if n := replacement.Load(); n != nil {
		return (*n).ListenUDP(at)
	}
	conn, err := (&net.ListenConfig{Control: control}).ListenPacket(context.Background(), "udp", at.String())
	if err != nil {
		return nil, err
	}
	return conn.(*net.UDPConn), nil
}

// LookupNetIP is net.DefaultResolver.LookupNetIP.
func LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error) {
	if n := replacement.Load(); n != nil {
		return (*n).LookupNetIP(ctx, network, host)
	}
	return net.DefaultResolver.LookupNetIP(ctx, network, host)
}
