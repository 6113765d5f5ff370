package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

// memory is what a replica's folder has besides who the replica is.
var memory = []string{"journal", "journal.end", "checkpoints", "started"}

// TestMemoryIsLost: a replica whose log and checkpoints are gone, and one with an old copy of its folder, come back by
// prime run alone, with the state of the application.
//
//make:rejuvenation
func TestMemoryIsLost(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.Set("kind", `"store"`)
	c.Set("store_bytes", `"8MiB"`)
	c.Start(1, 2, 3, 4)
	comeBack(t, c, 1)
}

// TestMemoryIsLostBesideLiar is the same where one of the others is compromised, and with a large state.
//
//make:rejuvenation
func TestMemoryIsLostBesideLiar(t *testing.T) {
	if !every {
		t.Skip("only with PRIME_EVERY_RENEWAL: six replicas with 1 GiB of state each")
	}
	c := newCluster(t, "--k", "1", replicasSubmit)
	c.Set("kind", `"store"`)
	c.Set("store_bytes", `"1GiB"`)
	c.compromise(2, "false-measures+selective")
	c.Start(1, 3, 4, 5, 6)
	comeBack(t, c, 1)
}

// comeBack has r3 lose its memory and r4 get an old copy of its folder, while updates come at another replica.
func comeBack(t *testing.T, c *cluster, at int) {
	t.Helper()
	c.submitAt(3, "r3 takes part")
	c.Stop(4)
	old := c.DirOf(4) + ".old"
	c.sh("cp -a r4 r4.old")
	c.Start(4)
	c.submitAt(4, "r4 goes on after the copy")
	load := c.stream(at)
	load.send(30)

	c.Kill(3)
	for _, name := range memory {
		if err := os.RemoveAll(filepath.Join(c.DirOf(3), name)); err != nil {
			t.Fatal(err)
		}
	}
	c.Stop(4)
	c.Spawn(3)
	c.says(3, "r4: ") // it needs r4, and says so
	c.Start(4)
	c.WaitEpoch(2, 3)
	c.submitAt(3, "r3 is back")
	if s := c.status(3); s.Checkpoints.Restored == 0 {
		t.Errorf("r3 got no state: %+v", s.Checkpoints)
	}
	load.send(30)

	c.Stop(4)
	if err := os.RemoveAll(c.DirOf(4)); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(old, c.DirOf(4)); err != nil {
		t.Fatal(err)
	}
	c.Start(4)
	c.WaitEpoch(3, 4)
	load.send(30)
	load.end()
	c.submitAt(4, "r4 is back")
	var correct []int
	for _, id := range c.IDs {
		if id != 2 || len(c.IDs) == 4 {
			correct = append(correct, id)
		}
	}
	c.agree(94, correct...)
}
