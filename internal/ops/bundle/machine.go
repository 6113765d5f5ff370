package bundle

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/internal/sys/vfs"
)

// facts are files in which Linux says what the machine is like. Other systems have none of them.
var facts = []string{"/proc/version", "/proc/loadavg", "/proc/meminfo", "/proc/self/limits", "/proc/self/cgroup",
	"/proc/pressure/cpu", "/proc/pressure/io", "/proc/pressure/memory",
	"/proc/sys/fs/file-nr", "/proc/sys/net/core/rmem_max", "/proc/sys/net/core/wmem_max",
	"/sys/devices/system/clocksource/clocksource0/current_clocksource",
	"/sys/kernel/mm/transparent_hugepage/enabled"}

// machine is what this machine is like: system, limits, clocks, and the file systems of folders.
func machine(dirs []string) []byte {
	var text bytes.Buffer
	fmt.Fprintf(&text, "%s/%s, %d processors, %s\n", runtime.GOOS, runtime.GOARCH, runtime.NumCPU(), runtime.Version())
	now := time.Now()
	fmt.Fprintf(&text, "clock: %s, in UTC %s; %s\n", now.Format(time.RFC3339), now.UTC().Format(time.RFC3339Nano), clock())
	for _, dir := range dirs {
		var s unix.Statfs_t
		if err := unix.Statfs(dir, &s); err != nil {
			fmt.Fprintf(&text, "file system of %s: %v\n", dir, err)
			continue
		}
		size := vfs.BlockBytes(&s)
		fmt.Fprintf(&text, "file system of %s: type %#x, %d of %d MiB free, %d of %d files free\n", dir, s.Type,
			s.Bavail*size>>20, s.Blocks*size>>20, s.Ffree, s.Files)
	}
	for _, file := range facts {
		if said, err := vfs.ReadFile(file); err == nil {
			fmt.Fprintf(&text, "\n%s:\n%s\n", file, strings.TrimSpace(string(said)))
		}
	}
	return text.Bytes()
}
