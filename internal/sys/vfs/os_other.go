//go:build !linux

package vfs

import (
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Space implements FS. Free space is not measured on this system.
func (OS) Space(dir string) (Capacity, error) {
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return Capacity{}, err
	}
	return Capacity{Free: math.MaxUint64}, nil
}

// BlockBytes returns the unit of a file system's block counts.
func BlockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Bsize) }

var openFile, chmod = os.OpenFile, os.Chmod

func change(path string, call func(string) error) error { return call(path) }

// Give does nothing on this system.
func Give(string) {}

func born(*os.File) (int64, error) { return 0, nil }

func differentMounts(_, _ string) bool { return false }
