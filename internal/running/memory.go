package running

import (
	"io"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"time"

	"github.com/primebft/prime/internal/sys/memlimit"
)

// memoryPoll is how often the cgroup's limit is read. Operators can change it while the process runs.
const memoryPoll = 30 * time.Second

// limitMemory keeps Go's soft memory limit below the cgroup's until the process ends, unless GOMEMLIMIT is set.
// Otherwise the heap could grow to twice its live size, and the kernel would kill a process whose data fit.
func limitMemory(errOut io.Writer, log *slog.Logger) {
	if errOut != os.Stderr || os.Getenv("GOMEMLIMIT") != "" { // with another writer, a test shares the process
		return
	}
	update := func() {
		if limit := goMemoryLimit(os.DirFS("/")); limit != debug.SetMemoryLimit(-1) {
			debug.SetMemoryLimit(limit)
			log.Debug("took Go's memory limit from the cgroup; set GOMEMLIMIT to override", "bytes", limit)
		}
	}
	update()
	go func() {
		for range time.Tick(memoryPoll) {
			update()
		}
	}()
}

// goMemoryLimit leaves a tenth of the cgroup's limit for memory that Go does not count, such as socket buffers.
func goMemoryLimit(root fs.FS) int64 {
	limit := int64(memlimit.Cgroup(root))
	if limit == 0 {
		return math.MaxInt64
	}
	return limit - limit/10
}

// hugeHeap returns how much of the heap should use huge pages. Go does not count the unused part of a huge page against
// its limit, but the cgroup does.
func hugeHeap() int { return int(max(1, min(heapAtFullLoad, debug.SetMemoryLimit(-1)/4))) }
