package ipc

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

const socket = "socket"

func pair(t *testing.T) (io.ReadCloser, Sender) {
	t.Helper()
	in, err := Listen(socket)
	must(t, err)
	out, err := Dial(socket)
	must(t, err)
	t.Cleanup(func() { _, _ = in.Close(), out.Close() })
	return in, out
}

func TestSockets(t *testing.T) {
	t.Chdir(t.TempDir())
	in, out := pair(t)
	if info, err := os.Stat(socket); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("got %v, %v", info, err)
	}
	for _, size := range []int{1, 0, 2 * MaxDatagram} {
		if _, err := out.Write(make([]byte, size)); err != nil || out.Unread() == 0 {
			t.Errorf("%d bytes are not queued: %v", size, err)
		}
		if n, err := in.Read(make([]byte, MaxDatagram)); err != nil || n != min(size, MaxDatagram) || out.Unread() != 0 {
			t.Errorf("read %d of %d bytes: %v", n, size, err)
		}
	}
	if _, err := Listen(socket); err == nil || out.Replaced() {
		t.Error("replaced a socket that is in use")
	}
	must(t, os.Symlink(socket, "link"))
	if _, err := Dial("link"); err == nil {
		t.Error("followed a link")
	}
	must(t, in.Close())
	if _, err := Dial(socket); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("closed socket: %v", err)
	}
	if pair(t); !out.Replaced() {
		t.Error("did not notice the new socket")
	}
}

func TestOtherUserIsRefused(t *testing.T) {
	const other = 65534
	t.Chdir(t.TempDir())
	in, out := pair(t)
	if err := os.Chown(socket, other, other); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	if _, err := Dial(socket); !errors.Is(err, ErrOtherUser) {
		t.Errorf("Dial: %v", err)
	}
	if _, err := Listen(socket); !errors.Is(err, ErrOtherUser) {
		t.Errorf("Listen: %v", err)
	}
	raw, err := out.(*sender).SyscallConn()
	must(t, err)
	credentials := unix.UnixCredentials(&unix.Ucred{Pid: int32(os.Getpid()), Uid: other, Gid: other})
	must(t, raw.Control(func(fd uintptr) { err = unix.Sendmsg(int(fd), []byte("x"), credentials, nil, 0) }))
	if err != nil {
		t.Skip("cannot send as another user:", err)
	}
	if _, err := in.Read(make([]byte, MaxDatagram)); !errors.Is(err, ErrOtherUser) {
		t.Errorf("Read: %v", err)
	}
}
