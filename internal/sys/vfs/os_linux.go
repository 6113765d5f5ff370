package vfs

import (
	"io/fs"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Space implements FS.
func (OS) Space(dir string) (Capacity, error) {
	if err := unix.Access(dir, unix.W_OK); err != nil {
		return Capacity{}, err
	}
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return Capacity{}, err
	}
	ramfs := uint32(s.Type) == unix.RAMFS_MAGIC
	c := Capacity{Free: s.Bavail * BlockBytes(&s), Volatile: s.Type == unix.TMPFS_MAGIC || ramfs}
	if ramfs || s.Blocks == 0 { // a file system without a limit reports 0
		c.Free = math.MaxUint64
	}
	return c, nil
}

// BlockBytes returns the unit of a file system's block counts. Bsize is only the preferred size of a write, which is
// 256 times as large on virtiofs.
func BlockBytes(s *unix.Statfs_t) uint64 { return uint64(s.Frsize) }

func born(f *os.File) (int64, error) {
	for {
		var s unix.Statx_t
		switch err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &s); err {
		case nil:
			if s.Mask&unix.STATX_BTIME == 0 {
				return 0, nil
			}
			return s.Btime.Sec*1e9 + int64(s.Btime.Nsec), nil
		case unix.EINTR:
		case unix.ENOSYS, unix.EPERM, unix.EACCES, unix.EINVAL, unix.EOPNOTSUPP: // an old kernel, or a seccomp filter
			return 0, nil
		default:
			return 0, &fs.PathError{Op: "statx", Path: f.Name(), Err: err}
		}
	}
}

// differentMounts asks the kernel to rename ".", which always fails. Linux compares the mounts first, and returns EBUSY
// if they are equal. Unlike statx and mountinfo, this needs neither Linux 5.8 nor /proc.
func differentMounts(a, b string) bool { return unix.Rename(a+"/.", b+"/.") == unix.EXDEV }
