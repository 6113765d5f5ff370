//go:build unix && !aix && !solaris

package reconfig

import (
	"errors"
	"io/fs"
	"syscall"
	"time"

	"github.com/primebft/prime/internal/sys/vfs"
)

// lockDirectory locks an open directory until it is closed. It returns false if another process holds the lock for
// longer than wait. On a file system that cannot lock directories, it returns true.
func lockDirectory(dir vfs.File, wait time.Duration) bool {
	const pause = 10 * time.Millisecond
	for ; errors.Is(vfs.TryLock(dir), syscall.EWOULDBLOCK); wait -= pause {
		if wait <= 0 {
			return false
		}
		time.Sleep(pause)
	}
	return true
}

// copyOwner gives a file the group and the owner of another one, as far as this process may.
func copyOwner(to vfs.File, from fs.FileInfo) {
	if stat, ok := from.Sys().(*syscall.Stat_t); ok {
		_ = to.Chown(-1, int(stat.Gid))
		_ = to.Chown(int(stat.Uid), -1)
	}
}
