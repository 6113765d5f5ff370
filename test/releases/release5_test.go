package releases

import (
	"slices"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
)

func TestProgramsOfRelease5(t *testing.T) { testPrograms(t, release5) }
func TestProgramsOfRelease6(t *testing.T) { testPrograms(t, release6) }

// testPrograms runs the checks of the latest release's scripts and programs for an earlier release.
func testPrograms(t *testing.T, old *release) {
	for name, test := range map[string]func(*testing.T, *release){
		"flags": testFlags, "exit codes": testExitCodes, "JSON": testJSON, "clients": testClients,
		"socket applications": testSocketApplications, "embedded replicas": testEmbeddedReplicas,
	} {
		t.Run(name, func(t *testing.T) { test(t, old) })
	}
}

func TestUpgradeFromRelease5(t *testing.T) { upgradeAndDowngrade(t, release5) }
func TestUpgradeFromRelease6(t *testing.T) { upgradeAndDowngrade(t, release6) }
func TestUpgradeFromRelease7(t *testing.T) { upgradeAndDowngrade(t, release7) }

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

// TestUpgradeUnderReleasedClients: a rolling upgrade from release 5 to rules 8, followed by a round of key rotations,
// runs under load from running clients of releases 4 and 5. No update is lost, no call fails, and each query sees the
// update before it. The cluster starts with rules 6, because clients of release 4 cannot query replicas of release 5
// under rules 7.
func TestUpgradeUnderReleasedClients(t *testing.T) {
	old := []*release{release4, release5}
	queriers := []string{release4.program(t, "querier"), release5.program(t, "querier")}
	c := newCluster(t, release4, "--auth", "client", "--readers", "any")
	c.serveReadableWords()
	c.start(release5, c.all...)
	files := []string{c.copyClusterFile(), c.copyClusterFile()}
	start := func(i int, run string) *submitter {
		return &submitter{spawn(t, queriers[i], files[i], newClientKey(t), old[i].name+run), t}
	}
	clients := submitters{start(0, "a"), start(1, "a")}
	clients.more(20)
	c.roll(clients, c.all...)
	c.changeSettings("rules=8")
	c.waitForEpoch(2)
	for _, id := range c.all {
		clients.more(20)
		c.watch(id%len(c.all) + 1) // a rotation ends the replica's own watchers
		c.rotateKey(id)
	}
	clients.more(20)
	var acknowledged []update
	for i, p := range clients {
		updates := p.end()
		t.Logf("%s: %d updates and queries; longest pause: %v", old[i].name, len(updates), longestGap(updates))
		acknowledged = append(acknowledged, updates...)
	}

	// The clients restart from their files after a current client has saved a later epoch there.
	c.changeSettings("limits.sessions=20000")
	c.waitForEpoch(7)
	for i, file := range files {
		current := &submitter{spawn(t, today.program(t, "querier"), file, newClientKey(t), old[i].name+"b"), t}
		wait.Until(t, "the current client to save epoch 7", func() bool {
			saved, err := config.LoadCluster(file)
			return err == nil && saved.Epoch == 7
		})
		restarted := start(i, "c")
		restarted.more(1)
		acknowledged = slices.Concat(acknowledged, current.end(), restarted.end())
	}
	c.check(acknowledged)
}
