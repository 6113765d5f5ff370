package manage_test

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// Retired keys verify a backup only on request, and never decide which keys the restored cluster admits.
func TestRestoreWithRetiredKeys(t *testing.T) { vtime.Test(t, testRestoreWithRetiredKeys) }

func testRestoreWithRetiredKeys(t *testing.T) {
	public := func() ed25519.PublicKey { return newKey().Public().(ed25519.PublicKey) }
	key, stolen, successor := newKey(), [][32]byte{[32]byte(public())}, [][32]byte{[32]byte(public())}
	old, _ := running(t, 0, 1, key)
	ctx, c, file := t.Context(), manage.Cluster{Dir: old.Dir}, filepath.Join(t.TempDir(), "backup")
	change := func(e config.Edits) config.Cluster {
		return must(c.Reconfigure(ctx, manage.Change{Edits: e}, key)).Next
	}
	change(config.Edits{Settings: []string{"clients=none"}, AddClients: stolen})
	must(c.Backup(ctx, file, manage.BackupOptions{}))
	change(config.Edits{RemoveClients: stolen})
	now := change(config.Edits{AddClients: successor})
	now.Replicas[0].PublicKey = public() // retires the backup's signer
	save := func(dir string, id [32]byte, epoch uint32) string {
		edited, path := now, filepath.Join(dir, config.ClusterFile)
		edited.ID, edited.Epoch = id, epoch
		must(0, os.WriteFile(path, edited.Encode(), 0o600))
		return path
	}
	current := save(old.Dir, now.ID, now.Epoch)
	earlier, otherKeys := current+".epoch-2", save(t.TempDir(), now.ID, 2)
	restore := func(trust, earlier string) (*manage.Restored, error) {
		fresh := manage.Cluster{Dir: newCluster(t, 0, 1, key).Dir, Confirm: accept}
		return fresh.Restore(ctx, file, manage.RestoreOptions{Trust: trust, TrustEarlier: earlier}, key)
	}

	_, err := restore(old.Dir, "")
	if err == nil || !strings.Contains(err.Error(), "add --trust-earlier") || !strings.Contains(err.Error(), earlier) {
		t.Errorf("without an earlier file: %v", err)
	}
	fails(t, manage.ErrUntrusted)(manage.CheckBackup(ctx, file, old.Dir))
	fails(t, manage.ErrUntrusted)(restore(current, otherKeys))
	fails(t, manage.ErrUntrusted)(restore(otherKeys, current+".epoch-1")) // the backup claims the current epoch
	restored, err := restore(save(t.TempDir(), [32]byte{1}, now.Epoch), earlier)
	fails(t, manage.ErrUntrusted)(restored, err)
	if err == nil || !strings.Contains(err.Error(), "--own-settings") {
		t.Errorf("with the configuration of another cluster: %v", err)
	}
	fails(t, manage.ErrInvalid)(restore(earlier, current))
	fails(t, manage.ErrInvalid)(restore(manage.TrustNone, earlier))
	for _, anchor := range []string{earlier, current + ".epoch-1"} {
		must(manage.CheckBackup(ctx, file, anchor))
		if got := addedClients(must(restore(old.Dir, anchor)).Next, old); !slices.Equal(got, successor) {
			t.Errorf("with %s, the clients are %x", anchor, got)
		}
	}
}
