package checkpoints

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/state/snapshot"
)

// TestRepairIsRepeatedUntilItSucceeds: a failed checkpoint only delays the next request, for a limited time.
func TestRepairIsRepeatedUntilItSucceeds(t *testing.T) {
	dir := t.TempDir()
	s := &Service{store: must(snapshot.Open(snapshot.Options{Dir: dir}))}
	store(t, s, 1, "state")
	must(0, os.Remove(must(filepath.Glob(filepath.Join(dir, snapshot.BlocksDir, "*")))[0]))
	if _, err := must(s.store.Get(1)).AppendBlock(nil, 0); err == nil || !s.NeedsRepair() {
		t.Fatalf("no repair is needed after %v", err)
	}
	vtime.Test(t, func(t *testing.T) {
		for _, seconds := range []time.Duration{5, 10, 20, 40, 80, 160, 300, 300} {
			s.noteOutcome(2, snapshot.ErrFull)
			vtime.Elapse(seconds*time.Second - 1)
			early := s.NeedsRepair()
			if vtime.Elapse(1); early || !s.NeedsRepair() {
				t.Fatalf("the next request is not due after %d s", seconds)
			}
		}
		store(t, s, 3, "state")
		if s.noteOutcome(3, nil); s.NeedsRepair() {
			t.Error("a repair is needed after a successful checkpoint")
		}
	})
}
