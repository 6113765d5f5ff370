package releases

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/sys/ports"
)

// createOverlay lets a release create an overlay network of two sites with one node each, and makes it the only path
// between the replicas.
func (c *replicas) createOverlay(r *release) {
	c.t.Helper()
	const attachOffset = 100 // replicas attach so many ports above a node's address
	base, err := ports.Reserve(attachOffset + 2)
	if err != nil {
		c.t.Fatal(err)
	}
	plan := "least_weight = \"1ms\"\n"
	for i, members := range []string{"1, 3", "2, 4"} {
		plan += fmt.Sprintf("[[site]]\nname = \"site-%d\"\nhosts = [\"127.0.0.1:%d\"]\nreplicas = [%s]\n",
			i+1, base+i, members)
	}
	file, network := filepath.Join(c.dir, "plan.toml"), filepath.Join(c.dir, "net")
	if err := os.WriteFile(file, []byte(plan), 0o600); err != nil {
		c.t.Fatal(err)
	}
	r.prime(c.t, "topology", "make", "--dir", network, "--cluster", c.dir, file)
	c.set("overlay", `"../net/topology.toml"`)
	c.set("direct", "false")
}

// startOverlay runs the two nodes of createOverlay, each with its release.
func (c *replicas) startOverlay(first, second *release) (nodes []*proctest.Process) {
	c.t.Helper()
	for i, r := range []*release{first, second} {
		name := fmt.Sprint("n", i+1)
		nodes = append(nodes, spawn(c.t, r.program(c.t, "prime"), "overlay", "--dir", filepath.Join(c.dir, "net", name)))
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
	c.start(latest, c.all...)
	client := c.client(latest, 4, 100)
	client.more(50)
	c.roll(client, c.all...)

	c.stop(2)
	c.start(latest, 2)
	c.stop(3) // every quorum needs the downgraded replica
	client.more(20)
	c.start(today, 3)
	c.roll(client, 2)
	c.finishUpgrade(client)
}
