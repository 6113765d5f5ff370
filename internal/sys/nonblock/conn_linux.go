//go:build !race

package nonblock

import (
	"errors"
	"io"
	"net"
	"os"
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
			return &stream{conn, raw}
		}
	}
	return conn
}

type stream struct {
	net.Conn
	raw syscall.RawConn
}

// Read implements net.Conn.
func (s *stream) Read(p []byte) (int, error) {
	if len(p) == 0 {
		return s.Conn.Read(p)
	}
	var r result
	err := s.raw.Read(func(fd uintptr) (done bool) {
		r.call(syscall.SYS_READ, fd, p)
		return r.errno != syscall.EAGAIN
	})
	if err = s.opError("read", err, r.errno); err == nil && r.bytes == 0 {
		err = io.EOF
	}
	return r.bytes, err
}

// Write implements net.Conn.
func (s *stream) Write(p []byte) (int, error) {
	var r result
	err := s.raw.Write(func(fd uintptr) (done bool) {
		for r.errno = 0; r.errno == 0 && r.bytes < len(p); {
			r.call(syscall.SYS_WRITE, fd, p[r.bytes:])
		}
		return r.errno != syscall.EAGAIN
	})
	return r.bytes, s.opError("write", err, r.errno)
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
