package dirlock

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"github.com/primebft/prime/internal/sys/vfs"
)

// lockers are the processes that hold a lock on a file, by the numbers that they have here. In /proc/locks, a process
// that is not to be seen from here has none. The numbers that processes write themselves are those of their containers,
// in which a replica is mostly process 1.
func lockers(file vfs.File) (pids []int, known bool) {
	info, err := file.Stat()
	if err != nil {
		return nil, false
	}
	s, ok := info.Sys().(*syscall.Stat_t)
	locks, err := vfs.Open("/proc/locks")
	if err != nil || !ok {
		return nil, false
	}
	defer func() { _ = locks.Close() }()
	inode := fmt.Sprintf(":%d", s.Ino) // behind the disk's number, which some file systems show differently
	for lines := bufio.NewScanner(locks); lines.Scan(); {
		// 1: FLOCK  ADVISORY  WRITE 29239 fe:00:10912513 0 EOF
		f := strings.Fields(lines.Text())
		if len(f) < 6 || f[1] != "FLOCK" || f[3] != "WRITE" || !strings.HasSuffix(f[5], inode) {
			continue
		}
		if pid, err := strconv.Atoi(f[4]); err == nil && pid > 0 {
			pids = append(pids, pid)
		}
	}
	return pids, true
}
