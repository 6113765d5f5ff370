package reader

import (
	"os"
	"syscall"
)

// mayBeOpen is false only if path is a regular file that no process has open, in any container of this machine. Linux
// grants a write lease only then.
func mayBeOpen(path string) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return true
	}
	defer f.Close() // ends the lease
	_, _, errno := syscall.Syscall(syscall.SYS_FCNTL, f.Fd(), syscall.F_SETLEASE, syscall.F_WRLCK)
	return errno != 0
}
