package ipc

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestActivityAndEndOfASocket(t *testing.T) {
	t.Chdir(t.TempDir())
	a := WatchActivity(socket)
	if a.Clear() || a.Seen() {
		t.Error("a missing socket is active")
	}
	in, out := pair(t)
	var mount unix.Statfs_t
	must(t, unix.Statfs(".", &mount))
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM, 0)
	must(t, err)
	defer unix.Close(fd)
	for range 3 {
		if !a.Clear() || a.Seen() {
			t.Error("an idle socket is absent or active")
		}
		must(t, unix.Sendto(fd, []byte{1}, 0, &unix.SockaddrUnix{Name: socket}))
		if want := mount.Flags&unix.ST_NOATIME == 0; a.Seen() != want {
			t.Errorf("a datagram was seen: %v, want %v", !want, want)
		}
	}
	must(t, unix.Rename(socket, "moved"))
	if out.Ended() {
		t.Error("an open socket has ended")
	}
	if must(t, in.Close()); !out.Ended() || WatchActivity("moved").Clear() {
		t.Error("a closed socket is in use")
	}
}
