package manage_test

import (
	"crypto/ed25519"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

func TestRestoreKeepsClusterSecure(t *testing.T) { vtime.Test(t, testRestoreKeepsClusterSecure) }

func testRestoreKeepsClusterSecure(t *testing.T) {
	key, first := newKey(), [][32]byte{[32]byte(newKey().Public().(ed25519.PublicKey))}
	old, _ := running(t, 0, 1, key)
	ctx, file := t.Context(), filepath.Join(t.TempDir(), "backup")
	forgeable := config.Edits{Settings: []string{"auth=replica", "replicas_submit=true", "clients=any"}}
	must(manage.Cluster{Dir: old.Dir}.Reconfigure(ctx, manage.Change{Edits: forgeable}, key))
	must(manage.Cluster{Dir: old.Dir}.Backup(ctx, file, manage.BackupOptions{}))
	create := func(configure func(*config.Cluster, *config.Node)) manage.Cluster {
		l := testcluster.New(t, testcluster.Options{Configure: configure})
		must(0, manage.InstallOperators(l.Dir, operatorsOf(1, key)))
		return manage.Cluster{Dir: l.Dir}
	}
	secure := func(c *config.Cluster, _ *config.Node) {
		c.Secure(first...)
		c.AnyReader, c.Readers, c.ApplicationVersion = false, first, 2
	}
	classic := func(c *config.Cluster, n *config.Node) {
		testcluster.Unsigned(c, n)
		c.ApplicationVersion, n.App.Kind = 2, config.AppClassic
	}

	for _, own := range []bool{false, true} {
		fresh, options := create(secure), manage.RestoreOptions{Trust: old.Dir, OwnSettings: own}
		for range 2 { // as after an interruption
			r := must(fresh.Restore(ctx, file, options, key))
			if c := r.Next; !c.IsSecure() || c.AnyReader || !slices.Equal(c.Clients, first) ||
				!slices.Equal(c.Readers, first) || c.ApplicationVersion != 0 {
				t.Errorf("own settings %v: %+v", own, c)
			}
			if !strings.Contains(r.Text, "KEY auth=replica replicas_submit=true clients=any readers=any") {
				t.Errorf("the plan does not say how to undo the restrictions:\n%s", r.Text)
			}
		}
		if c := must(create(classic).Restore(ctx, file, options, key)).Next; c.ApplicationVersion != 2 {
			t.Errorf("own settings %v: prime-classic has version %d", own, c.ApplicationVersion)
		}
	}

	from := must(backup.Open(file))
	defer from.Close()
	for want, fresh := range map[string]manage.Cluster{"clients=any": create(secure),
		"application_version=0": create(classic)} {
		made, options := must(backup.ReadFolder(fresh.Dir)), manage.RestoreOptions{Signed: file + ".json"}
		open := must(from.Change(made.Cluster, made.Operators, false, func(c *config.Cluster) {
			c.AnyReader = made.Cluster.AnyReader
		}))
		open.Sign(key)
		must(0, os.WriteFile(options.Signed, open.Encode(), 0o600))
		wantError(t, want)(fresh.Restore(ctx, "", options))
		if must(backup.ReadFolder(fresh.Dir)).Cluster.Epoch != 1 {
			t.Errorf("%s was restored", want)
		}
	}
}
