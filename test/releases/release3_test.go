package releases

import (
	"testing"

	"github.com/primebft/prime/config"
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
