package releases

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/proctest"
)

// newRelease3Cluster creates a cluster of four with release 3. Both versions are built first, so that no build runs
// under load.
func newRelease3Cluster(t *testing.T) *replicas {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	today.need(t)
	return newCluster(t, release3)
}

// embed runs the replicas in a program whose application has no snapshots, with or without prime.WithTransport.
func (c *replicas) embed(ownTransport bool) {
	c.t.Helper()
	c.program, c.more = []string{"replica"}, map[int][]string{}
	c.application("echo")
	if ownTransport {
		for _, id := range c.all {
			c.more[id] = []string{"own-transport"}
		}
	}
}

// roll restarts replicas with the current version, one at a time, while a client submits updates.
func (c *replicas) roll(client interface{ more(count int) }, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.stop(id)
		client.more(20)
		c.start(today, id)
		c.reach(id, c.status(id%len(c.all)+1).Ordinal)
		client.more(20)
	}
}

// finishUpgrade changes the cluster to the newest rules under load, and checks every acknowledged update.
func (c *replicas) finishUpgrade(client *submitter) {
	c.t.Helper()
	c.renew()
	client.more(50)
	acknowledged := client.end()
	c.check(acknowledged)
	for _, id := range c.all {
		cfg, err := config.Load(c.folder(id))
		if err != nil {
			c.t.Fatal(err)
		}
		if cfg.Cluster.Rules != config.NewestRules {
			c.t.Errorf("r%d has rules %d, want %d", id, cfg.Cluster.Rules, config.NewestRules)
		}
	}
	c.t.Logf("%d updates were acknowledged and checked; longest pause: %v", len(acknowledged), longestGap(acknowledged))
}

// TestUpgradeFromRelease3: a rolling upgrade of durable replicas under load loses no acknowledged update.
func TestUpgradeFromRelease3(t *testing.T) {
	c := newRelease3Cluster(t)
	c.start(release3, c.all...)
	client := c.client(release3, 4, 100)
	client.more(50)
	c.roll(client, c.all...)
	c.finishUpgrade(client)
}

// TestUpgradeFromRelease3WithEphemeralReplica: an ephemeral replica of release 3 keeps running while the durable ones
// are upgraded. It cannot restart as it is, so it comes back as a durable replica with a new session key.
func TestUpgradeFromRelease3WithEphemeralReplica(t *testing.T) {
	const ephemeral = 4
	c := newRelease3Cluster(t)
	c.setIn(c.folder(ephemeral), "mode", `"ephemeral"`)
	c.start(release3, c.all...)
	client := c.client(release3, 4, 100)
	client.more(50)
	c.roll(client, 1, 2, 3)
	c.check(client.updates())

	c.stop(ephemeral)
	client.more(20)
	c.setIn(c.folder(ephemeral), "mode", `"durable"`)
	c.running[ephemeral] = spawn(t, today.program(t, "prime"), "run", "--dir", c.folder(ephemeral))
	proctest.WaitReady(c.running[ephemeral])
	if epoch := c.status(ephemeral).Epoch; epoch != 2 {
		t.Fatalf("r%d is ready in epoch %d, want a new key in epoch 2", ephemeral, epoch)
	}
	client.more(20)
	c.finishUpgrade(client)
}

// TestUpgradeFromRelease3WithTransport: a rolling upgrade under load loses no acknowledged update if all replicas use
// prime.WithTransport. Such a cluster cannot be reconfigured, so a second round of restarts drops the option before
// the rules change.
func TestUpgradeFromRelease3WithTransport(t *testing.T) {
	c := newRelease3Cluster(t)
	c.embed(true)
	c.start(release3, c.all...)
	client := c.client(release3, 4, 100)
	client.more(50)
	c.roll(client, c.all...)
	c.check(client.updates())

	c.embed(false)
	c.roll(client, c.all...)
	c.finishUpgrade(client)
}
