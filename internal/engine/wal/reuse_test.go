package wal

import (
	"runtime"
	"testing"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/proto/wire"
)

// A commit of several MiB reuses the memory of the one before, and a larger one leaves no more than the limit.
func TestLargeCommitsReuseMemory(t *testing.T) {
	var w Writer
	step := Step{Input: core.Input{Submit: []wire.Update{{Payload: make([]byte, 64<<10)}}}}
	commit := func(bytes int) (allocated uint64) {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for w.Bytes() < bytes {
			w.Step(wire.Header{}, &step)
		}
		w.Reuse(w.Take())
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	commit(4 << 20)
	if allocated := commit(4 << 20); allocated > 1<<20 {
		t.Errorf("the second commit of 4 MiB allocated %d bytes", allocated)
	}
	commit(2 * mostSpare)
	kept := 0
	for _, b := range w.spare {
		kept += cap(b)
	}
	if kept > mostSpare {
		t.Errorf("the writer keeps %d bytes, want at most %d", kept, mostSpare)
	}
}
