package releases

import (
	"testing"

	"github.com/primebft/prime/config"
)

// TestUpgradeFromRelease4: a rolling upgrade and the change from rules 6 to the newest rules, both under load, lose no
// acknowledged update. Checkpoints are frequent, so that replicas of both releases compare theirs.
func TestUpgradeFromRelease4(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	today.need(t) // before there is load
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
	c.start(release4, 2)
	c.reach(2, c.status(1).Ordinal)
	client.more(20)
	c.roll(client, 2)

	c.finishUpgrade(client)
}
