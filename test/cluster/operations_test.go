package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/storage/file"
)

// TestBackupOfQuietCluster: a backup has the last acknowledged update although no checkpoint is due, and the replica
// that it asks first is down. Neither another key nor a replica's program can request a checkpoint.
func TestBackupOfQuietCluster(t *testing.T) { vtime.Test(t, testBackupOfQuietCluster) }

func testBackupOfQuietCluster(t *testing.T) {
	skipIfShort(t)
	key := client.NewKey()
	p := newPlan(t, 1, 0, func(c *config.Cluster, _ *config.Node) {
		c.Readers, c.NoReplicaUpdates = [][32]byte{client.PublicKey(key)}, false
	})
	all, cluster := p.residents(t), p.current()
	all[0].CloseNow()
	r := all[1]
	last, err := r.Submit(within(t), []byte("last"))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Submit(within(t), []byte(host.CheckpointRequest)); !errors.Is(err, prime.ErrFalseDecision) {
		t.Errorf("a program submits a checkpoint request: %v", err)
	}
	if _, err := askReplica(t, p.key, cluster, 2, func(ctx context.Context, c *operator.Conn) (bool, error) {
		return true, c.RequestCheckpoint(ctx)
	}); err == nil || !strings.Contains(err.Error(), "only a reader") {
		t.Errorf("the request of a key that is no reader: %v", err)
	}
	if made := r.Status().Checkpoints.Made; made != 0 {
		t.Fatalf("%d checkpoints before the backup", made)
	}
	path := filepath.Join(t.TempDir(), "quiet.backup")
	if err := backup.Take(within(t), path, backup.Options{Cluster: cluster, Since: 1, Key: key, Fresh: true,
		Log: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	f, err := backup.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if f.Manifest.Ordinal < last.Ordinal {
		t.Errorf("the backup ends at ordinal %d, before the update at %d", f.Manifest.Ordinal, last.Ordinal)
	}
	if got := r.ledger.wait(within(t), 1); got != 1 {
		t.Errorf("the application has executed %d updates, want 1", got)
	}
}

// TestNoVoteAgainstProgramCheck: a replica does not vote for a configuration with which its program would not start.
func TestNoVoteAgainstProgramCheck(t *testing.T) { vtime.Test(t, testNoVoteAgainstProgramCheck) }

func testNoVoteAgainstProgramCheck(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 1, 0, quick)
	running := p.current()
	tooMany := errors.New("too many sessions for this program")
	check := prime.WithConfigCheck(func(cfg prime.Config) error {
		if cfg.Cluster.Limits.Sessions == 30000 {
			return tooMany
		}
		return nil
	})
	cfg := p.Load(1)
	cfg.Cluster.Limits.Sessions = 30000
	if _, err := prime.Open(cfg, &ledger{}, check); !errors.Is(err, tooMany) {
		t.Fatalf("Open: %v", err)
	}
	for id := 1; id <= 4; id++ {
		p.open(t, id, &ledger{}, check)
	}
	_, err := p.vote(t, running, 1, p.draft(t, running, "limits.sessions=30000"))
	if err == nil || !strings.Contains(err.Error(), tooMany.Error()) {
		t.Errorf("the vote for a configuration that the program refuses: %v", err)
	}
	if _, err := p.vote(t, running, 1, p.draft(t, running, "limits.sessions=20000")); err != nil {
		t.Error(err)
	}
}

// TestRemovedReplicaSaysSo: a removed replica that stays for an absent one reports that, and refuses updates.
func TestRemovedReplicaSaysSo(t *testing.T) { vtime.Test(t, testRemovedReplicaSaysSo) }

func testRemovedReplicaSaysSo(t *testing.T) {
	often(t)
	p, all := startPlan(t, 1, 1, replicasSubmit)
	mustSubmit(t, all[0].Replica, "before", 1)
	all[2].CloseNow()
	p.change(t, p.current(), config.Edits{Settings: []string{"k=0"}, Remove: []int{5, 6}}, 3)
	removed, ctx := all[4], within(t)
	wait.For(t, func() error {
		state := removed.Status().State
		if strings.HasPrefix(state, "leaving: it was removed") && strings.HasSuffix(state, "(waiting for r3)") {
			return nil
		}
		return fmt.Errorf("the removed replica is %s", state)
	})
	if _, err := removed.Submit(ctx, []byte("late")); !errors.Is(err, prime.ErrRemoved) {
		t.Errorf("an update at the removed replica: %v", err)
	}
}

// TestDataDirectoryDeleted: a replica whose directory is gone stops, and acknowledges nothing more.
func TestDataDirectoryDeleted(t *testing.T) { vtime.Test(t, testDataDirectoryDeleted) }

func testDataDirectoryDeleted(t *testing.T) {
	skipIfShort(t)
	p := newPlan(t, 0, 0, testcluster.ReplicasSubmit)
	dir, r := p.Load(1).Dir, p.open(t, 1, echo)
	if err := errors.Join(submitMany(within(t), r, "before", 1), os.Rename(dir, dir+".gone")); err != nil {
		t.Fatal(err)
	}
	if result, err := r.Submit(within(t), []byte("after")); err == nil {
		t.Errorf("an update was acknowledged at ordinal %d", result.Ordinal)
	}
	select {
	case <-r.Done():
	case <-within(t).Done():
	}
	if err := r.Err(); !errors.Is(err, prime.ErrStorage) || !errors.Is(err, file.ErrGone) {
		t.Errorf("the replica ended with %v", err)
	}
}
