package mesh

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vnet"
)

// Package net tells Go's scheduler of every call of the system, in case it blocks: that wakes the scheduler's monitor,
// which then gives the processor of a call that takes 20 µs to another thread. For a small datagram this is dearer than
// the call. These sockets never block, so the usual calls are made directly, and whatever fails is left to package net.

// readBatch is how many datagrams, or runs of them, are read in one call.
const readBatch = 4

// socketAddress is a struct sockaddr_in or sockaddr_in6.
type socketAddress [unix.SizeofSockaddrInet6]byte

// set returns the length of the address. Sockets of IPv6 take addresses of IPv4, too.
func (s *socketAddress) set(to netip.AddrPort) uint32 {
	*s = socketAddress{}
	binary.BigEndian.PutUint16(s[2:], to.Port())
	if at := to.Addr().Unmap(); at.Is4() {
		binary.NativeEndian.PutUint16(s[:], unix.AF_INET)
		*(*[4]byte)(s[4:]) = at.As4()
		return unix.SizeofSockaddrInet4
	}
	binary.NativeEndian.PutUint16(s[:], unix.AF_INET6)
	*(*[16]byte)(s[8:]) = to.Addr().As16()
	return unix.SizeofSockaddrInet6
}

// get is the address, without a zone.
func (s *socketAddress) get() netip.AddrPort {
	port := binary.BigEndian.Uint16(s[2:])
	if binary.NativeEndian.Uint16(s[:]) == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte(s[4:])), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16([16]byte(s[8:])), port)
}

// departure is the arguments of one sendmsg.
type departure struct {
	header unix.Msghdr
	data   unix.Iovec
	to     socketAddress
	failed syscall.Errno
	call   func(fd uintptr) // made once, so that sending takes no memory
}

var departures = sync.Pool{New: func() any {
	d := &departure{}
	d.call = func(fd uintptr) {
		_, _, d.failed = unix.RawSyscall(unix.SYS_SENDMSG, fd, uintptr(unsafe.Pointer(&d.header)), unix.MSG_DONTWAIT)
	}
	return d
}}

// writeDirectly gives the system a datagram, or a run of them, if it takes that at once; false if nothing has left.
func writeDirectly(socket syscall.RawConn, packet, control []byte, to netip.AddrPort) bool {
	if socket == nil || !to.IsValid() || to.Addr().Zone() != "" {
		return false
	}
	d := departures.Get().(*departure)
	defer departures.Put(d)
	d.data.Base = unsafe.SliceData(packet)
	d.data.SetLen(len(packet))
	d.header = unix.Msghdr{Name: &d.to[0], Namelen: d.to.set(to), Iov: &d.data, Control: unsafe.SliceData(control)}
	d.header.SetIovlen(1)
	d.header.SetControllen(len(control))
	return socket.Control(d.call) == nil && d.failed == 0
}

// intake is the arguments of one recvmmsg.
type intake struct {
	headers [readBatch]struct { // struct mmsghdr
		unix.Msghdr
		length uint32
	}
	data    [readBatch]unix.Iovec
	control [readBatch][controlBytes]byte
	from    [readBatch]socketAddress
	packets [readBatch][]byte
}

// read takes what waits in a socket, and returns how many places it has filled.
func (b *intake) read(fd uintptr) (int, syscall.Errno) {
	for i := range b.headers {
		b.data[i].Base = &b.packets[i][0]
		b.data[i].SetLen(runBytes)
		h := &b.headers[i]
		h.Msghdr = unix.Msghdr{Name: &b.from[i][0], Namelen: unix.SizeofSockaddrInet6, Iov: &b.data[i],
			Control: &b.control[i][0]}
		h.SetIovlen(1)
		h.SetControllen(controlBytes)
	}
	n, _, failed := unix.RawSyscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&b.headers)), readBatch,
		unix.MSG_DONTWAIT, 0, 0)
	if failed != 0 {
		return 0, failed
	}
	return int(n), 0
}

// readDirectly calls each with every datagram of a socket, until that is closed or anything fails. A call that leaves
// places empty has emptied the socket, so no second one is needed to learn that.
func readDirectly(conn vnet.PacketConn, each func(packet []byte, from netip.AddrPort)) {
	socket, err := conn.SyscallConn()
	if err != nil {
		return
	}
	b := &intake{}
	for i := range b.packets {
		b.packets[i] = make([]byte, runBytes)
	}
	var failed syscall.Errno
	take := func(fd uintptr) (done bool) {
		var n int
		if n, failed = b.read(fd); failed == unix.EAGAIN {
			failed = 0
		}
		for i := range n {
			h, from := &b.headers[i], b.from[i].get()
			length := lengthOf(b.control[i][:h.Controllen])
			split(b.packets[i][:h.length], length, func(packet []byte) { each(packet, from) })
		}
		return n == readBatch || failed != 0 // else it is called again when more has come
	}
	for err == nil && failed == 0 {
		err = socket.Read(take)
	}
}
