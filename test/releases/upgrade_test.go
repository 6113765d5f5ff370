package releases

import (
	"fmt"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
)

func TestUpgrade(t *testing.T) { upgradeAndDowngrade(t, latest) }

func (c *replicas) changeSettings(settings ...string) {
	c.t.Helper()
	command := []string{"change", "--dir", c.folder(1), "--operator-key", c.operatorKey(), "--yes"}
	today.prime(c.t, append(command, settings...)...)
}

func (c *replicas) waitForEpoch(epoch uint32) {
	c.t.Helper()
	for _, id := range c.all {
		wait.Until(c.t, fmt.Sprintf("r%d to enter epoch %d", id, epoch), func() bool { return c.status(id).Epoch == epoch })
	}
}

// upgradeAndDowngrade checks that a rolling upgrade, a reconfiguration and the downgrade of a replica, all under load,
// lose no acknowledged update. Checkpoints are frequent, so that replicas of both releases compare theirs.
func upgradeAndDowngrade(t *testing.T, old *release) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, old)
	c.set("checkpoint_ordinals", "64") // the smallest valid value
	c.start(old, c.all...)
	client := c.client(old, 4, 100)
	client.more(50)
	c.roll(client, c.all...)
	c.changeSettings("limits.sessions=20000")
	c.waitForEpoch(2)
	client.more(20)
	c.check(client.updates())

	// The cluster still has the protocol version of the old release, so a downgrade is possible.
	c.stop(2)
	c.start(old, 2)
	c.reach(2, c.status(1).Ordinal)
	if epoch := c.status(2).Epoch; epoch != 2 {
		t.Fatalf("%s resumed in epoch %d, want 2", old.name, epoch)
	}
	client.more(20)
	c.roll(client, 2)
	c.finishUpgrade(client)
}
