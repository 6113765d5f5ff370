package manage_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

func TestBackupWithoutQuorum(t *testing.T) { vtime.Test(t, testBackupWithoutQuorum) }

func testBackupWithoutQuorum(t *testing.T) {
	l, replicas := running(t, 1, 1, newKey())
	ctx, c, file := t.Context(), manage.Cluster{Dir: l.Dir}, filepath.Join(t.TempDir(), "backup")
	lose := func() { must(0, errors.Join(replicas[2].CloseNow(), replicas[3].CloseNow())) }
	explains := func(err error, want string, kind error) {
		t.Helper()
		if !errors.Is(err, kind) || !strings.Contains(err.Error(), "no working quorum: 2 of 4") ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("got %v; want the missing quorum and %q", err, want)
		}
	}
	lose()
	_, err := c.Backup(ctx, file, manage.BackupOptions{Newest: true})
	explains(err, "no checkpoint", manage.ErrNoCheckpoint)

	replicas[2], replicas[3] = start(t, l, 3), start(t, l, 4)
	wantState(t, replicas[0], "b", "ab")
	must(c.Checkpoint(ctx, nil))
	wantState(t, replicas[0], "c", "abc")
	lose()
	began := time.Now()
	_, err = c.Backup(ctx, file, manage.BackupOptions{})
	explains(err, "--newest", manage.ErrUnavailable)
	_, err = c.Checkpoint(ctx, nil)
	explains(err, "no checkpoint", manage.ErrUnavailable)
	if waited := time.Since(began); waited > 5*time.Minute {
		t.Errorf("the calls waited for %s", waited)
	}
	_, err = manage.Cluster{Dir: l.Dir, Timeout: 5 * time.Second}.Backup(ctx, file, manage.BackupOptions{})
	explains(err, "--newest", context.DeadlineExceeded)
	must(c.Backup(ctx, file, manage.BackupOptions{Newest: true}))
}

// TestRestoreMissesAReplica starts r4 of a restored cluster too early, and restores it later.
//
//make:test-long
func TestRestoreMissesAReplica(t *testing.T) {
	for _, recovered := range []bool{false, true} {
		vtime.Test(t, func(t *testing.T) { testRestoreMissesAReplica(t, recovered) })
	}
}

func testRestoreMissesAReplica(t *testing.T, recovered bool) {
	key := newKey()
	old, _ := running(t, 0, 1, key)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "backup")
	must(manage.Cluster{Dir: old.Dir}.Backup(ctx, file, manage.BackupOptions{}))
	l := newCluster(t, 1, 1, key)
	restore := func(n int) (*manage.Restored, error) {
		return manage.Cluster{Dir: l.ReplicaDir(n), Confirm: accept}.Restore(ctx, file,
			manage.RestoreOptions{Signed: file + ".json", Trust: old.Dir}, key)
	}
	var replicas []*prime.Replica
	for n := 1; n <= 3; n++ {
		must(restore(n))
		replicas = append(replicas, start(t, l, n))
	}
	missed := start(t, l, 4)
	wantState(t, replicas[0], "b", "ab")
	vtime.Elapse(5 * time.Second)
	if status := fmt.Sprintf("%+v", missed.Status()); !strings.Contains(status, "run prime restore") {
		t.Errorf("the status does not name the restore: %s", status)
	}
	must(0, missed.CloseNow())
	if recovered {
		must(0, prime.Forget(must(config.Load(l.ReplicaDir(4))), "it does not start"))
	}
	must(restore(4))
	missed = start(t, l, 4)
	wantState(t, missed, "c", "abc")
	must(0, replicas[2].CloseNow())
	wantState(t, missed, "d", "abcd")
}
