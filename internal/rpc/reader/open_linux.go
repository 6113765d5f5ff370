package reader

import (
	"errors"
	"os"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// mayBeOpen is false only if path is a regular file that no process has open, in any container of this machine. Linux
// grants a write lease only then.
func mayBeOpen(path string) bool {
	f, err := vfs.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return true
	}
	defer f.Close() // ends the lease
	return vfs.Control(f, vfs.KindLock, lease) != nil
}

func lease(file vfs.File) error {
	f, ok := file.(*os.File)
	if !ok {
		return errors.ErrUnsupported
	}
	if _, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_SETLEASE, syscall.F_WRLCK); errno != 0 {
		return errno
	}
	return nil
}
