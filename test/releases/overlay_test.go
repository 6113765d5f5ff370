package releases

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// createOverlay lets a release create an overlay network of two sites with one node each, and makes it the only path
// between the replicas.
func (c *replicas) createOverlay(r *release) {
	c.t.Helper()
	creator := *c.Cluster
	creator.Program = r.program(c.t, "prime")
	creator.CreateOverlay([]int{1, 3}, []int{2, 4})
	c.Set("overlay", `"../net/topology.toml"`)
	c.Set("direct", "false")
}

// startOverlay runs the two nodes of createOverlay, each with its release.
func (c *replicas) startOverlay(first, second *release) (nodes []*proctest.Process) {
	c.t.Helper()
	for i, r := range []*release{first, second} {
		dir := filepath.Join(c.Dir, "net", fmt.Sprint("n", i+1))
		nodes = append(nodes, spawn(c.t, r.program(c.t, "prime"), "overlay", "--dir", dir))
	}
	proctest.WaitReady(nodes...)
	return nodes
}

// TestUpgradeWithOverlay: a rolling upgrade under load loses no acknowledged update if the overlay is the only path.
// Replicas of both versions exchange reports, since every quorum needs both while one replica is down. One node
// is of each version, and each serves replicas of both.
func TestUpgradeWithOverlay(t *testing.T) {
	if !every() {
		t.Skip(onlyEvery)
	}
	c := newCluster(t, latest)
	c.createOverlay(latest)
	c.startOverlay(latest, today)
	c.start(latest, c.IDs...)
	client := c.client(latest, 4, 100)
	client.more(50)
	c.roll(client, c.IDs...)

	c.Stop(2)
	c.downgrade(2)
	c.Stop(3) // every quorum needs the downgraded replica
	client.more(20)
	c.start(today, 3)
	c.roll(client, 2)
	c.finishUpgrade(client)
}
