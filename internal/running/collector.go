package running

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"github.com/primebft/prime/internal/running/invocation"
)

const (
	heapGrowth    = 32 << 20 // between two collections of a small heap
	goMinimumHeap = 4 << 20  // the runtime's smallest heap goal, which it also scales with the percentage
)

// CollectLessOften lets a small heap grow by heapGrowth between collections, unless GOGC is set. A busy process with
// little data would otherwise collect many times per second. Go's memory limit still applies.
func CollectLessOften(on *invocation.Invocation) {
	if ownProcess(on) && os.Getenv("GOGC") == "" {
		paceCollector()
	}
}

// paceCollector sets the collector's percentage now, and again after each collection.
func paceCollector() {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(samples)
	var live int64
	for _, s := range samples {
		live += int64(s.Value.Uint64())
	}
	debug.SetGCPercent(gcPercent(live, debug.SetMemoryLimit(-1)))
	// The next collection frees this object. It has a pointer, so it shares its memory with no other.
	runtime.AddCleanup(new(*byte), func(struct{}) { paceCollector() }, struct{}{})
}

// gcPercent returns the value of GOGC for so many live bytes under a memory limit.
func gcPercent(live, limit int64) int {
	return int(max(100, 100*min(heapGrowth, limit/16)/max(live, goMinimumHeap)))
}
