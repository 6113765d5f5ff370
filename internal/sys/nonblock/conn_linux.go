//go:build !race

package nonblock

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"unsafe"
)

// maxCall is the most bytes that one system call copies. The goroutine cannot be preempted meanwhile.
const maxCall = 256 << 10

// Wrap returns a connection that behaves like conn, including its deadlines and errors. Both remain usable. conn must
// be a stream. If it is not a TCP or Unix socket, Wrap returns it unchanged.
func Wrap(conn net.Conn) net.Conn {
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		if raw, err := conn.(syscall.Conn).SyscallConn(); err == nil {
			s := &stream{Conn: conn, raw: raw}
			s.in.attempt, s.out.attempt = s.in.read, s.out.write
			return s
		}
	}
	return conn
}

type stream struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return s.Conn.Read(p)
	}
	r, err := s.in.run(s.raw.Read, p)
	if err = s.opError("read", err, r.errno); err == nil && r.bytes == 0 {
		err = io.EOF
	}
	return r.bytes, err
}

// Write implements net.Conn.
func (s *stream) Write(p []byte) (int, error) {
	if len(p) == 0 { // it can fail, too
		return s.Conn.Write(p)
	}
	r, err := s.out.run(s.raw.Write, p)
	return r.bytes, s.opError("write", err, r.errno)
}

// CloseWrite ends the stream in one direction, as in package net.
func (s *stream) CloseWrite() error { return s.Conn.(interface{ CloseWrite() error }).CloseWrite() }

// transfer is the call in progress in one direction. A closure in its place would cost two allocations per call.
type transfer struct {
	attempt func(fd uintptr) (done bool) // read or write

	mu  sync.Mutex // held during the call; package net serializes them too
	buf []byte
	result
}

func (t *transfer) run(poll func(attempt func(uintptr) bool) error, p []byte) (result, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf, t.result = p, result{}
	err := poll(t.attempt)
	t.buf = nil
	return t.result, err
}

func (t *transfer) read(fd uintptr) (done bool) {
	t.call(syscall.SYS_READ, fd, t.buf)
	return t.errno != syscall.EAGAIN
}

func (t *transfer) write(fd uintptr) (done bool) {
	for t.errno = 0; t.errno == 0 && t.bytes < len(t.buf); {
		t.call(syscall.SYS_WRITE, fd, t.buf[t.bytes:])
	}
	return t.errno != syscall.EAGAIN
}

// result is the total of the bytes that some system calls have transferred, and the error of the last call.
type result struct {
	bytes int
	errno syscall.Errno
}

func (r *result) call(trap, fd uintptr, p []byte) {
	var n uintptr
	for r.errno = syscall.EINTR; r.errno == syscall.EINTR; {
		n, _, r.errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(&p[0])), uintptr(min(len(p), maxCall)))
	}
	if r.errno == 0 {
		r.bytes += int(n)
	}
}

// opError returns the error that package net would return for a failed wait or system call, or nil.
func (s *stream) opError(op string, wait error, errno syscall.Errno) error {
	if e, ok := errors.AsType[*net.OpError](wait); ok {
		e.Op = op
	}
	if wait != nil || errno == 0 {
		return wait
	}
	local := s.LocalAddr()
	return &net.OpError{Op: op, Net: local.Network(), Source: local, Addr: s.RemoteAddr(),
		Err: os.NewSyscallError(op, errno)}
}
