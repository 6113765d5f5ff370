package manage_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

func TestRestoreAtApplicationVersion(t *testing.T) { vtime.Test(t, testRestoreAtApplicationVersion) }

func testRestoreAtApplicationVersion(t *testing.T) {
	key := newKey()
	old, _ := running(t, 0, 1, key)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "backup")
	must(manage.Cluster{Dir: old.Dir}.Backup(ctx, file, manage.BackupOptions{}))
	fresh := manage.Cluster{Dir: newCluster(t, 0, 1, key).Dir, Confirm: accept}

	fails(t, manage.ErrInvalid)(fresh.Restore(ctx, file, manage.RestoreOptions{Signed: "file", ApplicationVersion: 3}))
	_, err := fresh.Restore(ctx, file, manage.RestoreOptions{Trust: old.Dir, ApplicationVersion: -1}, key)
	if err == nil || !strings.Contains(err.Error(), "cannot be lowered") {
		t.Errorf("with a lower version: %v", err)
	}
	restored := must(fresh.Restore(ctx, file, manage.RestoreOptions{Trust: old.Dir, ApplicationVersion: 3}, key))
	if got := restored.Next.ApplicationVersion; got != 3 {
		t.Errorf("got the application version %d, want 3", got)
	}
}
