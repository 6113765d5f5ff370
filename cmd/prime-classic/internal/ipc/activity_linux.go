package ipc

import (
	"errors"
	"fmt"
	"net"

	"golang.org/x/sys/unix"
)

// accessTime relies on sendto, which updates the access time of a socket file. With relatime it does so only if that
// time is old.
type accessTime struct {
	path    string
	cleared bool
}

// WatchActivity observes the socket of this user at path.
func WatchActivity(path string) Activity { return &accessTime{path: path} }

func (a *accessTime) Clear() bool {
	a.cleared = false
	conn, err := Dial(a.path)
	if err != nil {
		return false
	}
	_ = conn.Close()
	times := []unix.Timespec{{}, {Nsec: unix.UTIME_OMIT}}
	a.cleared = unix.UtimesNanoAt(unix.AT_FDCWD, a.path, times, unix.AT_SYMLINK_NOFOLLOW) == nil
	return true
}

func (a *accessTime) Seen() bool {
	var stat unix.Stat_t
	return a.cleared && unix.Lstat(a.path, &stat) == nil && stat.Atim != unix.Timespec{}
}

func (s *sender) Ended() bool {
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: fmt.Sprint("/proc/self/fd/", s.file.Fd())})
	if err == nil {
		_ = conn.Close()
	}
	return errors.Is(err, unix.ECONNREFUSED)
}
