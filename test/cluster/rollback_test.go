package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// TestCopyRestoredInPlace: an old copy replaces a replica's files, and the start marker keeps its birth time, as after
// rsync or a disk snapshot. The replica gets a new key, also if the copy is from an earlier epoch.
//
//make:test-long
//make:test-virtual same_epoch
func TestCopyRestoredInPlace(t *testing.T) {
	skipIfShort(t)
	for name, epoch := range map[string]uint32{"same epoch": 1, "earlier epoch": 2} {
		vtime.Run(t, name, func(t *testing.T) {
			p := newPlan(t, 1, 0, replicasSubmit) // the restored replica itself must introduce updates again
			all := p.residents(t)
			r, old := all[1], filepath.Join(t.TempDir(), "old")
			marker, oldMarker := filepath.Join(r.dir, dirlock.MarkerFile), old+".marker"
			if err := errors.Join(submitMany(within(t), r.Replica, "before", 3), r.Close(),
				os.CopyFS(old, os.DirFS(r.dir)), os.Link(marker, oldMarker)); err != nil {
				t.Fatal(err)
			}
			r.open(t)
			if reachAll(t, all, 1); epoch == 2 {
				p.reconfigure(t, config.Edits{Settings: []string{"limits.sessions=20000"}})
			}
			submitRounds(t, r, "since", 10) // the peers count its summaries, and a single round may need none
			if err := r.Close(); err != nil {
				t.Fatal(err)
			}
			r.restore(t, old)
			if err := os.Rename(oldMarker, marker); err != nil {
				t.Fatal(err)
			}
			r.open(t)
			reachAll(t, all, epoch+1)
			if err := errors.Join(submitMany(within(t), r.Replica, "after", 3), r.Close()); err != nil {
				t.Fatal(err)
			}
			wantListedFiles(t, r.dir)
		})
	}
}

// wantListedFiles checks, after prime.Forget, that the manual's table has every entry of a data directory.
func wantListedFiles(t *testing.T, dir string) {
	t.Helper()
	cfg, err := prime.LoadConfig(dir)
	if err == nil {
		err = prime.Forget(cfg, "a test")
	}
	entries, unread := os.ReadDir(dir)
	if err = errors.Join(err, unread); err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if _, known := datadir.Lookup(e.Name()); !known {
			t.Errorf("datadir.Files omits %s", e.Name())
		}
	}
}
