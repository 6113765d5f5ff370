// Package memnet is a vnet.Network in memory, with TCP, UDP, Unix sockets and host names. It has no goroutines and
// blocks only on channels and timers, so it works in a testing/synctest bubble.
//
// A socket belongs to the Host with its local address. Sockets that name no local address get 127.0.0.1. A host has
// one interface, whose speed SetUplink limits. SetRouter and ChangePath model a wide-area network.
package memnet

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vnet"
)

const (
	bufferBytes = 256 << 10        // unsent or unread in one direction of a stream; then the writer blocks
	maxPackets  = 4096             // unread at a UDP socket; more are dropped
	keepAlive   = 30 * time.Second // until a connection to a host without power fails
	firstPort   = 32768            // of the ephemeral range
)

var localhost = netip.AddrFrom4([4]byte{127, 0, 0, 1})

// Network is a set of hosts. It is safe for concurrent use.
type Network struct {
	// Latency is the one-way delay of TCP and UDP. Set it before the network is used.
	Latency time.Duration
	// Unbounded lets writes to streams never block. Virtual time stops if a blocked writer holds a contended mutex.
	Unbounded bool

	mu        sync.Mutex // guards the network and all its hosts and sockets
	hosts     map[netip.Addr]*Host
	dirs      map[string]*Host
	names     map[string]netip.Addr
	listeners map[string]*listener // by address or path
	streams   map[*stream]bool
	udp       map[netip.AddrPort][]*packetConn
	ports     uint16 // counts ephemeral ports
	sent      int64
	random    *rand.Rand // draws losses
}

var _ vnet.Network = (*Network)(nil)

// New returns an empty network. Install it with vnet.Use.
func New() *Network {
	return &Network{Latency: 200 * time.Microsecond, hosts: map[netip.Addr]*Host{}, dirs: map[string]*Host{},
		names: map[string]netip.Addr{"localhost": localhost}, listeners: map[string]*listener{},
		streams: map[*stream]bool{}, udp: map[netip.AddrPort][]*packetConn{}, random: rand.New(rand.NewPCG(1, 1))}
}

type hostState int

const (
	running hostState = iota
	killed
	poweredOff
)

// Host is a machine with one IP address.
type Host struct {
	net    *Network
	state  hostState
	uplink uplink
	paths  map[*Host]Path // those that were changed
}

// Host returns the host with an IP address. The Unix sockets below dirs belong to it, too.
func (n *Network) Host(ip string, dirs ...string) *Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.host(netip.MustParseAddr(ip))
	for _, dir := range dirs {
		n.dirs[dir+"/"] = h
	}
	return h
}

func (n *Network) host(ip netip.Addr) *Host {
	if n.hosts[ip] == nil {
		n.hosts[ip] = &Host{net: n, paths: map[*Host]Path{}}
	}
	return n.hosts[ip]
}

func (n *Network) hostOfPath(path string) *Host {
	best, longest := n.host(localhost), 0
	for dir, h := range n.dirs {
		if len(dir) > longest && strings.HasPrefix(path, dir) {
			best, longest = h, len(dir)
		}
	}
	return best
}

// Kill closes the host's sockets, and lets it open none until Restart. Its peers still get the data in flight, and then
// a reset.
func (h *Host) Kill() { h.stop(killed, syscall.ECONNRESET, h.net.Latency) }

// PowerOff is Kill without notice to the peers. Their dials hang, and their connections fail at Restart or after 30 s.
func (h *Host) PowerOff() { h.stop(poweredOff, syscall.ETIMEDOUT, keepAlive) }

func (h *Host) stop(state hostState, peersGet error, after time.Duration) {
	n := h.net
	n.mu.Lock()
	defer n.mu.Unlock()
	h.state = state
	for s := range n.streams {
		if s.host == h {
			s.release()
			s.peer.fail(peersGet, after)
		}
	}
	for _, l := range n.listeners {
		if l.host == h {
			l.release()
		}
	}
	for at := range n.udp {
		for n.hosts[at.Addr()] == h && len(n.udp[at]) > 0 {
			n.udp[at][0].release()
		}
	}
}

// Restart lets the host open sockets again. The goroutines of the killed process must have ended.
func (h *Host) Restart() {
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	h.state = running
	for s := range h.net.streams {
		if s.peer.host == h && s.failure != nil {
			s.fail(syscall.ECONNRESET, h.net.Latency)
		}
	}
}

// OpenSockets counts listeners, UDP sockets and both ends of connections.
func (n *Network) OpenSockets() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	count := len(n.listeners) + len(n.streams)
	for _, shared := range n.udp {
		count += len(shared)
	}
	return count
}

// BytesSent counts the bytes written to all sockets, without the headers of TCP, UDP and IP.
func (n *Network) BytesSent() int64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sent
}

// BytesSentFrom counts the bytes written to the open streams with this local address.
func (n *Network) BytesSentFrom(address string) (sent int64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for s := range n.streams {
		if s.local.String() == address {
			sent += s.sent
		}
	}
	return sent
}

// SetName makes a host name resolve to an IP address.
func (n *Network) SetName(name, ip string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.names[name] = netip.MustParseAddr(ip)
}

// LookupNetIP implements vnet.Network.
func (n *Network) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ip, err := n.lookup(host)
	if err != nil {
		return nil, err
	}
	return []netip.Addr{ip}, nil
}

func (n *Network) lookup(host string) (netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil || host == "" {
		return specific(ip), nil
	}
	if ip, ok := n.names[host]; ok {
		return ip, nil
	}
	return netip.Addr{}, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
}

func specific(ip netip.Addr) netip.Addr {
	if ip = ip.Unmap(); !ip.IsValid() || ip.IsUnspecified() {
		return localhost
	}
	return ip
}

// resolve returns the address of a stream socket, and its host.
func (n *Network) resolve(network, address string) (net.Addr, *Host, error) {
	if network == "unix" {
		return &net.UnixAddr{Net: network, Name: address}, n.hostOfPath(address), nil
	}
	host, service, err := net.SplitHostPort(address)
	if err != nil {
		return nil, nil, err
	}
	port, err := strconv.ParseUint(service, 10, 16)
	if err != nil {
		return nil, nil, err
	}
	ip, err := n.lookup(host)
	if err != nil {
		return nil, nil, err
	}
	return net.TCPAddrFromAddrPort(n.withPort(ip, uint16(port))), n.host(ip), nil
}

// withPort replaces port 0 by an ephemeral one.
func (n *Network) withPort(ip netip.Addr, port uint16) netip.AddrPort {
	if port == 0 {
		n.ports++
		port = firstPort | n.ports
	}
	return netip.AddrPortFrom(ip, port)
}

// signal is a condition variable on Network.mu with a timeout.
type signal struct{ changed chan struct{} }

func (s *signal) notify() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// wait releases mu until notify is called, or until the earliest of the times that lies in the future of now.
func (s *signal) wait(mu *sync.Mutex, now time.Time, times ...time.Time) {
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	changed, until := s.changed, time.Time{}
	for _, t := range times {
		if t.After(now) && (until.IsZero() || t.Before(until)) {
			until = t
		}
	}
	mu.Unlock()
	defer mu.Lock()
	if until.IsZero() {
		<-changed
		return
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	}
}

// reached reports whether t is set and has come.
func reached(t, now time.Time) bool { return !t.IsZero() && !t.After(now) }

func opError(op string, at net.Addr, err error) error {
	if errno, ok := err.(syscall.Errno); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: at.Network(), Addr: at, Err: err}
}
