package fsutil

import (
	"os"

	"golang.org/x/sys/unix"
)

// dropCache makes the next read of a synced file come from the disk, if the file system allows that.
func dropCache(f *os.File) { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) }
