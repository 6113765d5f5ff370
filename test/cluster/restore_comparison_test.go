package cluster

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

var (
	lossy = mistake{restore: func(from io.Reader, _ []byte) ([]byte, error) {
		text, err := io.ReadAll(from)
		return text[min(1, len(text)):], err
	}}

	// stamping is a faulty build, and corrected restores its snapshots.
	corrected = mistake{restore: func(from io.Reader, _ []byte) ([]byte, error) {
		text, err := io.ReadAll(from)
		return bytes.TrimSuffix(text, []byte("stamp")), err
	}}
	stamping = mistake{restore: corrected.restore, write: func(to io.Writer, text []byte) (int, error) {
		return to.Write(append(text, "stamp"...))
	}}
)

// inReplicas runs a test for each way in which a replica hosts an application with snapshots.
func inReplicas(t *testing.T, test func(t *testing.T, h *diaryHost)) {
	often(t)
	for _, host := range []string{"replica", "database", "socket"} {
		t.Run(host, func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
				test(t, newDiaryHost(t, host, mistake{}))
			})
		})
	}
}

// No reconfiguration stores a nil snapshot as an empty state.
func TestNilSnapshotAtReconfiguration(t *testing.T) {
	inReplicas(t, func(t *testing.T, h *diaryHost) {
		h.start(&diary{mistake: mistake{snapshot: func(*diary, []byte) (app.Snapshot, error) { return nil, nil }}})
		h.query(nil)
		text := h.fill()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		change := manage.Change{Edits: config.Edits{Settings: []string{"limits.sessions=20000"}}}
		if _, err := h.plan.manager().Reconfigure(ctx, change, h.plan.key); err == nil {
			t.Error("the reconfiguration has succeeded")
		}
		h.start(new(diary))
		if !h.query(text) {
			t.Error("a correct application does not get the state")
		}
	})
}

// After a repair, the corrected build need not reproduce the survivor's snapshot, also in a later run.
func TestCorrectedBuildRestoresForcedCheckpoint(t *testing.T) {
	inReplicas(t, func(t *testing.T, h *diaryHost) {
		h.start(&diary{mistake: stamping})
		h.query(nil)
		text := h.fill()
		from := h.plan.seal(t, h.cfg.Cluster, 1)
		d := h.plan.emergency(t, h.cfg.Cluster, from, from.Ordinal, config.Edits{})
		if err := h.plan.survive(t, h.cfg.Cluster, 1, d); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "the replica has switched", func() bool { return h.replica.Status().Epoch == 2 })
		h.query(text)
		h.start(&diary{mistake: corrected})
		if !h.query(text) {
			t.Errorf("the corrected build does not answer: %v", h.replica.Err())
		}
	})
}

// All replicas restore a backup alike, so no later checkpoint would show a loss.
func TestLossyRestoreOfBackup(t *testing.T) {
	inReplicas(t, func(t *testing.T, h *diaryHost) {
		old, file := newDiaryHost(t, "replica", mistake{}), filepath.Join(t.TempDir(), "backup")
		old.start(new(diary))
		old.query(nil)
		text, dir := old.fill(), old.plan.Load(1).Dir
		_, err := manage.Cluster{Dir: dir}.Backup(within(t), file, manage.BackupOptions{Key: old.cfg.Key})
		old.stop()
		if err == nil {
			_, err = manage.Cluster{Dir: h.plan.Load(1).Dir}.Restore(within(t), file,
				manage.RestoreOptions{Trust: dir}, h.plan.key)
		}
		if err != nil {
			t.Fatal(err)
		}
		h.cfg.Cluster = h.plan.current()
		h.start(&diary{mistake: lossy})
		if h.query(text) {
			t.Error("the application answers")
		}
		h.start(new(diary))
		if !h.query(text) {
			t.Errorf("a correct application does not get the state: %v", h.replica.Err())
		}
	})
}

// versionedDiary acts alike in all versions.
type versionedDiary struct{ *diary }

func (versionedDiary) NewestVersion() int        { return 1 }
func (versionedDiary) Version(int, uint64) error { return nil }

func TestLossyRestoreWithVersions(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		h := &diaryHost{t: t}
		h.plan, h.cfg = planForReader(t, 0, func(c *config.Cluster) { c.ApplicationVersion = 1 })
		h.openReplica(versionedDiary{new(diary)})
		h.query(nil)
		text := h.fill()
		wait.Until(t, "a snapshot is stored", h.stored)
		f, err := follow.Open(within(t), h.cfg, versionedDiary{&diary{mistake: lossy}})
		if err == nil {
			defer f.Close()
		}
		if !errors.Is(err, follow.ErrDiverged) {
			t.Errorf("a follower opens with %v", err)
		}
		h.stop()
		h.openReplica(versionedDiary{&diary{mistake: lossy}})
		if h.query(text) {
			t.Error("the replica answers")
		}
	})
}
