package fsutil

import (
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Disk is what is known of the disk that a folder is on.
type Disk struct {
	Free    uint64 // bytes that this user may still write
	Forgets bool   // it is memory, and empty after the machine has started again
}

// DiskOf looks at the disk of a folder. The error says why nothing can be written there.
func DiskOf(dir string) (Disk, error) {
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return Disk{}, err
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return Disk{}, err
	}
	const ramfs = 0x858458f6
	d := Disk{Free: s.Bavail * uint64(s.Bsize), Forgets: s.Type == unix.TMPFS_MAGIC || s.Type == ramfs}
	if s.Type == ramfs || s.Blocks == 0 { // it has no limit, and says 0
		d.Free = ^uint64(0)
	}
	return d, nil
}

// Mounted reports whether a folder is on another disk than the one around it.
func Mounted(dir string) bool {
	var inside, around unix.Stat_t
	return unix.Stat(dir, &inside) == nil && unix.Stat(filepath.Dir(dir), &around) == nil && inside.Dev != around.Dev
}
