package ipc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

func trusted(uid uint32) bool { return uid == 0 || int(uid) == os.Geteuid() }

// checkFile refuses anything but a trusted user's socket. Any user can create files in /tmp.
func checkFile(path string, info fs.FileInfo) error {
	stat := info.Sys().(*syscall.Stat_t)
	if !trusted(stat.Uid) {
		return fmt.Errorf("%s belongs to user %d; remove it, and %w", path, stat.Uid, ErrOtherUser)
	}
	if info.Mode().Type() != fs.ModeSocket || stat.Nlink > 1 {
		return fmt.Errorf("%s is a link or not a socket; remove it", path)
	}
	return nil
}

type sender struct {
	*net.UnixConn
	file *os.File // keeps the inode number from being reused
	info fs.FileInfo
}

// Dial connects to a trusted user's socket. If no process is bound to the path, the error is fs.ErrNotExist.
func Dial(path string) (Sender, error) {
	file, err := os.OpenFile(path, unix.O_PATH|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	s := &sender{file: file}
	if s.info, err = file.Stat(); err == nil {
		err = checkFile(path, s.info)
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	// Connect through the descriptor, because the path could be replaced after the check.
	s.UnixConn, err = net.DialUnix("unixgram", nil, &net.UnixAddr{Name: fmt.Sprint("/proc/self/fd/", file.Fd())})
	switch {
	case err == nil:
		return s, nil
	case errors.Is(err, unix.ECONNREFUSED):
		err = fs.ErrNotExist
	case errors.Is(err, fs.ErrNotExist):
		err = errors.New("/proc is not mounted")
	}
	return nil, errors.Join(fmt.Errorf("connect to %s: %w", path, err), file.Close())
}

func (s *sender) Unread() int {
	queued := 0
	if raw, err := s.SyscallConn(); err == nil { // after an error, the next Write fails too
		_ = raw.Control(func(fd uintptr) { queued, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) })
	}
	return queued
}

func (s *sender) Replaced() bool {
	info, err := os.Lstat(s.file.Name())
	return err == nil && !os.SameFile(info, s.info) && checkFile(s.file.Name(), info) == nil
}

func (s *sender) Close() error { return errors.Join(s.UnixConn.Close(), s.file.Close()) }

type listener struct {
	*net.UnixConn
	control []byte // has room only for credentials, so the kernel discards passed descriptors
}

// Listen binds a socket with mode 0600, in place of one that is no longer in use. Each Read returns one datagram, or
// ErrOtherUser. Close leaves the file, so that another user cannot take its name.
func Listen(path string) (io.ReadCloser, error) {
	if len(path) >= len(unix.RawSockaddrUnix{}.Path) {
		return nil, fmt.Errorf("%s is too long for a socket; choose a shorter one in def.h or with --sockets", path)
	}
	if old, err := Dial(path); err == nil {
		return nil, errors.Join(fmt.Errorf("%s is in use; stop the process that has bound it", path), old.Close())
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	config := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var failed error
		err := raw.Control(func(fd uintptr) {
			failed = errors.Join(unix.Fchmod(int(fd), 0o600),
				unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PASSCRED, 1))
		})
		return errors.Join(err, failed)
	}}
	conn, err := config.ListenPacket(context.Background(), "unixgram", path)
	if err != nil {
		return nil, err
	}
	return &listener{conn.(*net.UnixConn), make([]byte, unix.CmsgSpace(unix.SizeofUcred))}, nil
}

func (l *listener) Read(b []byte) (int, error) {
	n, controlSize, _, _, err := l.ReadMsgUnix(b, l.control)
	if err != nil {
		return 0, err
	}
	if messages, err := unix.ParseSocketControlMessage(l.control[:controlSize]); err == nil && len(messages) > 0 {
		if from, err := unix.ParseUnixCredentials(&messages[0]); err == nil && trusted(from.Uid) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("the sender is another user; %w", ErrOtherUser)
}
