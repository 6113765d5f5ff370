package running

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/node"
)

// TestWhatPasses: a replica that ran waits for the end of what its machine lacks. Whoever starts one that cannot run
// hears that at once, and so does everybody where waiting would not help.
func TestWhatPasses(t *testing.T) {
	t.Parallel()
	full := fmt.Errorf("%w: %w", prime.ErrStorage, &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC})
	for name, c := range map[string]struct {
		runs  bool
		err   error
		lasts bool
	}{
		"told to stop":            {true, nil, true},
		"the disk is full":        {true, full, false},
		"it was full at once":     {false, full, true},
		"the log has its limit":   {true, prime.ErrStorage, true},
		"it found itself wrong":   {true, prime.ErrCrashed, true},
		"a folder that is locked": {true, prime.ErrFolderInUse, true},
	} {
		if lasts := (&runner{runs: c.runs}).lasts(c.err); lasts != c.lasts {
			t.Errorf("%s: ended for good: %v", name, lasts)
		}
	}
}

// TestProbe: looking for room leaves nothing behind, neither in the folder nor in that of the log.
func TestProbe(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	log := filepath.Join(dir, node.LogFolder)
	if err := errors.Join(os.Mkdir(log, 0o700), probe(dir)); err != nil {
		t.Fatal(err)
	}
	for in, want := range map[string]int{dir: 1, log: 0} {
		if left, err := os.ReadDir(in); err != nil || len(left) != want {
			t.Errorf("%s has %v, %v", in, left, err)
		}
	}
}
