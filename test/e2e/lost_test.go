package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
)

// memory is what a replica's folder has besides who the replica is.
var memory = []string{"journal", "journal.end", "checkpoints", "started"}

// TestMemoryIsLost: a replica whose log and checkpoints are gone, and one with an old copy of its folder, come back by
// prime run alone, with the state of the application.
//
//make:rejuvenation
func TestMemoryIsLost(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newGroup(t, 1, 0)
	c.set("node.toml", "kind", `"store"`)
	c.set("node.toml", "store_bytes", `"8MiB"`)
	c.start(1, 2, 3, 4)
	comeBack(t, c, 1)
}

// TestMemoryIsLostBesideLiar is the same where one of the others is compromised, and with a large state.
//
//make:rejuvenation
func TestMemoryIsLostBesideLiar(t *testing.T) {
	if !every {
		t.Skip("only with PRIME_EVERY_RENEWAL: six replicas with 1 GiB of state each")
	}
	c := newGroup(t, 1, 1, replicasSubmit)
	c.set("node.toml", "kind", `"store"`)
	c.set("node.toml", "store_bytes", `"1GiB"`)
	c.compromise(2, "false-measures+selective")
	c.start(1, 3, 4, 5, 6)
	comeBack(t, c, 1)
}

// comeBack has r3 lose its memory and r4 get an old copy of its folder, while updates come at another replica.
func comeBack(t *testing.T, c *cluster, at int) {
	t.Helper()
	c.submitAt(3, "r3 takes part")
	c.end(4)
	old := c.folder(4) + ".old"
	if out, err := exec.CommandContext(t.Context(), "cp", "-a", c.folder(4), old).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	c.start(4)
	c.submitAt(4, "r4 goes on after the copy")
	load := c.stream(at)
	load.send(30)

	c.kill(3)
	for _, name := range memory {
		if err := os.RemoveAll(filepath.Join(c.folder(3), name)); err != nil {
			t.Fatal(err)
		}
	}
	c.end(4)
	c.run[3] = spawn(t, "prime", "run", "--dir", c.folder(3))
	c.says(3, "r4: ") // it needs r4, and says so
	c.start(4)
	c.inEpoch(3, 2)
	c.submitAt(3, "r3 is back")
	if s := c.status(3); s.Checkpoints.Restored == 0 {
		t.Errorf("r3 got no state: %+v", s.Checkpoints)
	}
	load.send(30)

	c.end(4)
	if err := os.RemoveAll(c.folder(4)); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(old, c.folder(4)); err != nil {
		t.Fatal(err)
	}
	c.start(4)
	c.inEpoch(4, 3)
	load.send(30)
	load.end()
	c.submitAt(4, "r4 is back")
	var correct []int
	for id := range c.run {
		if id > 0 && (id != 2 || len(c.run) == 5) {
			correct = append(correct, id)
		}
	}
	c.agree(94, correct...)
}

// end stops a replica as its operator does.
func (c *cluster) end(id int) {
	c.t.Helper()
	c.run[id].Signal(syscall.SIGTERM)
	c.run[id].WaitExit()
}
