//go:build !linux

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
	return Disk{Free: ^uint64(0)}, nil // nobody says
}

// Mounted reports whether a folder is on another disk than the one around it.
func Mounted(dir string) bool {
	var inside, around unix.Stat_t
	return unix.Stat(dir, &inside) == nil && unix.Stat(filepath.Dir(dir), &around) == nil && inside.Dev != around.Dev
}
