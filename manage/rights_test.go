package manage_test

import (
	"crypto/ed25519"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// A key is stolen after a backup. Each partial revocation names the remaining right, and no restore admits the key.
func TestRevocationIsWhole(t *testing.T) { vtime.Test(t, testRevocationIsWhole) }

func testRevocationIsWhole(t *testing.T) {
	list := func(k ed25519.PrivateKey) [][32]byte { return [][32]byte{[32]byte(k.Public().(ed25519.PublicKey))} }
	key, thief := newKey(), newKey()
	stolen, successor := list(thief), list(newKey())
	old, _ := running(t, 0, 1, key)
	ctx, c, file := t.Context(), manage.Cluster{Dir: old.Dir}, filepath.Join(t.TempDir(), "backup")
	must(c.Reconfigure(ctx, manage.Change{Edits: config.Edits{Settings: []string{"clients=none", "readers=none"},
		AddClients: stolen, AddReaders: stolen}}, key))
	must(c.Backup(ctx, file, manage.BackupOptions{Key: thief}))
	for want, edits := range map[string]config.Edits{
		"read all updates and take backups": {RemoveClients: stolen, AddReaders: stolen},
		"submit updates":                    {RemoveReaders: stolen, AddClients: stolen},
		"read all updates, as any key can":  {RemoveClients: stolen, Settings: []string{"readers=any"}},
	} {
		r := must(c.Reconfigure(ctx, manage.Change{Edits: edits, DryRun: true}))
		if !strings.Contains(r.Text, fmt.Sprintf("key %x can still %s", stolen[0], want)) {
			t.Errorf("want %q:\n%s", want, r.Text)
		}
	}
	if r := must(c.Reconfigure(ctx, manage.Change{Edits: config.Edits{RemoveClients: stolen,
		AddClients: successor, Settings: []string{"auth=client"}}}, key)); strings.Contains(r.Text, "can still") {
		t.Error(r.Text)
	}
	fails(t, manage.ErrInvalid)(c.Backup(ctx, file+".later", manage.BackupOptions{Key: thief}))

	fresh := manage.Cluster{Dir: newCluster(t, 0, 1, key).Dir}
	next := must(fresh.Restore(ctx, file, manage.RestoreOptions{Trust: old.Dir}, key)).Next
	if !slices.Equal(addedClients(next, old), successor) || next.HasReaders() || next.Auth != config.AuthClient {
		t.Errorf("restored: %+v", next)
	}
	// An authorization that was signed without the newer configuration has the backup's lists.
	fresh = manage.Cluster{Dir: newCluster(t, 0, 1, key).Dir, Confirm: accept}
	must(fresh.Restore(ctx, file, manage.RestoreOptions{Signed: file + ".json", Trust: manage.TrustNone}, key))
	_, err := fresh.Restore(ctx, file, manage.RestoreOptions{Signed: file + ".json", Trust: old.Dir})
	if err == nil || !strings.Contains(err.Error(), "was revoked after the backup") {
		t.Errorf("signed restore: %v", err)
	}
}
