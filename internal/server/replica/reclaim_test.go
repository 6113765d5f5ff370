package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// TestFailureForSpaceDeletesUnusedBlocks: under a quota the disk reports ample space, so only a failure shows the need.
func TestFailureForSpaceDeletesUnusedBlocks(t *testing.T) {
	for name, test := range map[string]struct {
		start, run error
		kept       bool
	}{
		"start under a quota":  {start: syscall.EDQUOT},
		"start with I/O error": {start: syscall.EIO, kept: true},
		"stop on a full disk":  {run: fmt.Errorf("%w: %w", node.ErrStorage, syscall.ENOSPC)},
		"error without errno":  {run: fmt.Errorf("%w: database or disk is full", node.ErrCrashed)},
		"clean stop":           {kept: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			defer vfs.Mount("/reclaim", memfs.New("/reclaim"))()
			defer vnet.Use(memnet.New())()
			cfg := testcluster.New(t, testcluster.Options{F: 1, Dir: "/reclaim/cluster"}).Load(1)
			dir := filepath.Join(cfg.Dir, checkpoints.Directory, snapshot.BlocksDir)
			unused := filepath.Join(dir, fmt.Sprintf("%064d", 1))
			if err := errors.Join(vfs.MkdirAll(dir, 0o700), vfs.WriteFile(unused, []byte("block"), 0o600)); err != nil {
				t.Fatal(err)
			}
			r, err := Open(cfg, app.Durable(&emptyDatabase{err: test.start}), Options{Log: slog.New(slog.DiscardHandler)})
			if !errors.Is(err, test.start) {
				t.Fatalf("%s: Open returns %v", name, err)
			}
			if test.run != nil {
				r.fail(test.run)
			}
			if r != nil {
				_ = r.CloseNow() // it may repeat the failure
			}
			if kept, _ := vfs.Exists(unused); kept != test.kept {
				t.Errorf("%s: the unused block is kept: %t", name, kept)
			}
		})
	}
}
