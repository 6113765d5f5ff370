package manage_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// A backup requests a checkpoint as soon as it knows that it needs one, and otherwise not at all.
func TestBackupRequestsItsCheckpointAtOnce(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l, replicas := running(t, 1, 1, newKey())
		c, dir := manage.Cluster{Dir: l.Dir}, t.TempDir()
		<-time.After(time.Second) // until all replicas have joined
		began := time.Now()
		first := must(c.Backup(t.Context(), filepath.Join(dir, "first"), manage.BackupOptions{}))
		took := time.Since(began)
		if t.Log(took); took > 250*time.Millisecond { // the replicas are polled every 100 ms
			t.Error("want at most two polls")
		}
		ordinal := replicas[0].Status().Ordinal
		second := must(c.Backup(t.Context(), filepath.Join(dir, "second"), manage.BackupOptions{}))
		if now := replicas[0].Status().Ordinal; now != ordinal || second.Ordinal != first.Ordinal {
			t.Errorf("backups of ordinals %d and %d; the second moved the cluster from %d to %d",
				first.Ordinal, second.Ordinal, ordinal, now)
		}
	})
}
