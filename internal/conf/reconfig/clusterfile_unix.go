//go:build unix && !aix && !solaris

package reconfig

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
	"time"
)

// lockDirectory locks an open directory until it is closed. It returns false if another process holds the lock for
// longer than wait. On a file system that cannot lock directories, it returns true.
func lockDirectory(dir *os.File, wait time.Duration) bool {
	const pause = 10 * time.Millisecond
	for ; errors.Is(syscall.Flock(int(dir.Fd()), syscall.LOCK_EX|syscall.LOCK_NB), syscall.EWOULDBLOCK); wait -= pause {
		if wait <= 0 {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

// copyOwner gives a file the group and the owner of another one, as far as this process may.
func copyOwner(to *os.File, from fs.FileInfo) {
	if stat, ok := from.Sys().(*syscall.Stat_t); ok {
		_ = to.Chown(-1, int(stat.Gid))
		_ = to.Chown(int(stat.Uid), -1)
	}
}
