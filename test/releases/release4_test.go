package releases

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// TestUpgradeFromRelease4: a rolling upgrade and the change from rules 6 to the newest rules, both under load, lose no
// acknowledged update. Checkpoints are frequent, so that replicas of both releases compare theirs.
func TestUpgradeFromRelease4(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, release4)
	c.set("checkpoint_ordinals", "64") // the smallest valid value
	if cfg, err := config.Load(c.folder(1)); err != nil || cfg.Cluster.Rules != 6 {
		t.Fatalf("release 4 created a cluster with rules %d, want 6: %v", cfg.Cluster.Rules, err)
	}
	c.start(release4, c.all...)
	client := c.client(release4, 4, 100)
	client.more(50)
	c.roll(client, c.all...)

	// The way back is open until the rules change.
	c.stop(2)
	for _, name := range []string{"started", "application.json"} {
		if text, err := os.ReadFile(filepath.Join(c.folder(2), name)); !bytes.Contains(text, []byte(`"crc32c"`)) {
			t.Fatalf("%s was not migrated: %q, %v", name, text, err)
		}
	}
	c.start(release4, 2)
	c.reach(2, c.status(1).Ordinal)
	if cfg, err := config.Load(c.folder(2)); err != nil || cfg.Cluster.Epoch != 1 {
		t.Fatalf("release 4 did not resume from the migrated directory with its key: %v", err)
	}
	client.more(20)
	c.roll(client, 2)

	c.finishUpgrade(client)
}

// TestRelease4HonorsRecordedLoss: release 4 does not sign with a key that this version has given up.
func TestRelease4HonorsRecordedLoss(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, release4)
	c.start(today, c.all...)
	c.stop(2)
	today.prime(t, "recover", "--dir", c.folder(2))
	c.running[2] = spawn(t, release4.program(t, "prime"), "run", "--dir", c.folder(2))
	proctest.WaitReady(c.running[2])
	if cfg, err := config.Load(c.folder(2)); err != nil || cfg.Cluster.Epoch != 2 {
		t.Fatalf("release 4 is ready without a new key: %v", err)
	}
}
