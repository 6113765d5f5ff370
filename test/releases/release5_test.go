package releases

import "testing"

// TestUpgradeFromRelease5: a rolling upgrade, a reconfiguration and the downgrade of a replica, all under load, lose no
// acknowledged update. Checkpoints are frequent, so that replicas of both releases compare theirs.
func TestUpgradeFromRelease5(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, release5)
	c.set("checkpoint_ordinals", "64") // the smallest valid value
	c.start(release5, c.all...)
	client := c.client(release5, 4, 100)
	client.more(50)
	c.roll(client, c.all...)
	c.changeSettings("limits.sessions=20000")
	c.waitForEpoch(2)
	client.more(20)
	c.check(client.updates())

	// The cluster still has the protocol version of release 5, so a downgrade is possible.
	c.stop(2)
	c.start(release5, 2)
	c.reach(2, c.status(1).Ordinal)
	if epoch := c.status(2).Epoch; epoch != 2 {
		t.Fatalf("release 5 resumed in epoch %d, want 2", epoch)
	}
	client.more(20)
	c.roll(client, 2)
	c.finishUpgrade(client)
}
