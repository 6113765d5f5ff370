package running

import (
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// crashPatience is how long a process that crashes waits for the reader of its standard error, each time that it
// prints.
const crashPatience = 100 * time.Millisecond

// ownError returns standard error for a log that can wait for its reader. What the Go runtime prints when the process
// crashes goes to descriptor 2, which does not wait from now on: otherwise a reader that hangs would keep the process
// from ending. A pipe may be shared with others, so it is opened anew, and theirs stays as it is.
func ownError() *os.File {
	info, err := os.Stderr.Stat()
	if err != nil {
		return os.Stderr
	}
	if info.Mode()&fs.ModeSocket != 0 { // of the journal
		patience := unix.NsecToTimeval(crashPatience.Nanoseconds())
		_ = unix.SetsockoptTimeval(2, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &patience)
		return os.Stderr
	}
	if info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) == 0 {
		return os.Stderr
	}
	patient, err := unix.FcntlInt(2, unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return os.Stderr
	}
	own := os.NewFile(uintptr(patient), os.Stderr.Name())
	hasty, err := unix.Open("/proc/self/fd/2", unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if err != nil { // it is another user's, or nobody reads it
		return own
	}
	_ = unix.Dup3(hasty, 2, 0)
	_ = unix.Close(hasty)
	return own
}

// keepMemory keeps the process's memory from everybody but root, and out of every core. The limit of a core's size
// is no limit for programs that take cores from the kernel, such as Ubuntu's apport.
func keepMemory() error { return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }
