package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/vtime"
)

// openCheckpoints lists the checkpoint files below dir that this process has open, once for each descriptor. The list
// is empty on a system without /proc.
func openCheckpoints(dir string) (paths []string) {
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, d := range descriptors {
		if path, _ := os.Readlink(d); strings.HasPrefix(path, filepath.Join(dir, checkpoints.Directory)) {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// TestEndedEpochsAreFreed checks that a replica retains neither the core nor the checkpoint files of any ended epoch.
// It suspends the garbage collector, which also closes files, so it must not run in parallel with other tests.
func TestEndedEpochsAreFreed(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), testEndedEpochsAreFreed)
}

func testEndedEpochsAreFreed(t *testing.T) {
	often(t)
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for _, withoutSnapshots := range []*bare{nil, {}} {
		p, _ := planForReader(t, 0)
		var cores atomic.Int64
		r := p.all[0]
		r.bare, r.wrap = withoutSnapshots, func(_ node.WrapContext, m core.Machine) core.Machine {
			cores.Add(1)
			runtime.AddCleanup(m.(*core.Replica), func(int) { cores.Add(-1) }, 0)
			return m
		}
		r.open(t)
		for i := range 3 {
			running := p.reconfigure(t, config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 20000+i)}})
			submitRounds(t, r, fmt.Sprint("epoch ", running.Epoch), 1)
		}
		wait.Until(t, "only the running epoch has checkpoint files open", func() bool {
			open := openCheckpoints(r.dir)
			return !strings.Contains(fmt.Sprint(open), "(deleted)") && len(open) == len(slices.Compact(open))
		})
		wait.Until(t, "only the running epoch has a core", func() bool {
			runtime.GC()
			return cores.Load() == 1
		})
		if err := r.Close(); err != nil || len(openCheckpoints(r.dir)) > 0 {
			t.Errorf("Close returns %v, and leaves %v open", err, openCheckpoints(r.dir))
		}
	}
}
