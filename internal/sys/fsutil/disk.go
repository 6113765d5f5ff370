package fsutil

import (
	"path/filepath"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// Disk is what is known of the disk that a folder is on.
type Disk struct {
	Free    uint64 // bytes that this user may still write
	Forgets bool   // it is memory, and empty after the machine has started again
}

// DiskOf looks at the disk of a folder. The error says why nothing can be written there.
func DiskOf(dir string) (Disk, error) {
	c, err := vfs.Space(dir)
	return Disk{Free: c.Free, Forgets: c.Volatile}, err
}

// Mounted reports whether a directory is on another device than its parent, or is a bind mount.
func Mounted(dir string) (bool, error) {
	inside, err := vfs.Stat(dir)
	if err != nil {
		return false, err
	}
	if vfs.DifferentMounts(dir, filepath.Dir(dir)) {
		return true, nil
	}
	around, err := vfs.Stat(filepath.Dir(dir))
	return err == nil && inside.Sys().(*syscall.Stat_t).Dev != around.Sys().(*syscall.Stat_t).Dev, err
}
