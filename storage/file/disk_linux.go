package file

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vfs"
)

// syncData makes the content of a file durable.
func syncData(file vfs.File) error {
	f, ok := file.(*os.File)
	if !ok {
		return file.Sync()
	}
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// allocate makes room for a file: whether it fits is known before its content comes.
func allocate(file vfs.File, size int64) error {
	f, ok := file.(*os.File)
	if !ok {
		return file.Truncate(size)
	}
	for {
		err := unix.Fallocate(int(f.Fd()), 0, 0, size)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return f.Truncate(size)
		}
		return err
	}
}

// writeOut begins to write a part of a file to the disk.
func writeOut(file vfs.File, offset, size int64) {
	f, ok := file.(*os.File)
	if !ok {
		return
	}
	_ = unix.SyncFileRange(int(f.Fd()), offset, size, unix.SYNC_FILE_RANGE_WRITE)
}

func evict(file vfs.File, offset, size int64) {
	if f, ok := file.(*os.File); ok {
		_ = unix.Fadvise(int(f.Fd()), offset, size, unix.FADV_DONTNEED)
	}
}

// setDirect has a file written past the memory of the system, or no more, and reports whether it is.
func setDirect(file vfs.File, direct bool) bool {
	f, ok := file.(*os.File)
	if !ok {
		return false
	}
	flags, err := unix.FcntlInt(f.Fd(), unix.F_GETFL, 0)
	if err != nil {
		return false
	}
	flags &^= unix.O_DIRECT
	if direct {
		flags |= unix.O_DIRECT
	}
	if _, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags); err != nil || !direct {
		return false
	}
	// An overlay takes the flag whatever is below it, and then refuses everything, even to close the file. A read shows
	// that, and unlike a sync it takes nobody's errors away.
	if _, err = unix.Pread(int(f.Fd()), aligned(PageBytes), 0); errors.Is(err, unix.EINVAL) {
		return setDirect(f, false)
	}
	return true
}
