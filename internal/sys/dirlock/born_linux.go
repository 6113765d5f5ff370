package dirlock

import (
	"os"

	"golang.org/x/sys/unix"
)

// born is when a file was made, in nanoseconds since 1970; 0 if the file system does not say. Writing and renaming do
// not change it, and no program that copies files can.
func born(f *os.File) int64 {
	var s unix.Statx_t
	if unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_BTIME, &s) != nil || s.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return s.Btime.Sec*1e9 + int64(s.Btime.Nsec)
}
