package apptest

import (
	"os"
	"syscall"
)

// A database syncs its files thousands of times in a check, which takes no time on a file system in memory.
func init() {
	tempDir = func() string {
		const shm, wanted, writable = "/dev/shm", 1 << 30, 0o3
		var fs syscall.Statfs_t
		if os.Getenv("TMPDIR") == "" && syscall.Access(shm, writable) == nil && syscall.Statfs(shm, &fs) == nil &&
			fs.Bavail*uint64(fs.Frsize) >= wanted {
			return shm
		}
		return os.TempDir()
	}
}
