package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestSkipsDroppedChanges: a replica returns with its first cluster.toml after its peers have dropped the next change.
func TestSkipsDroppedChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := joined(t, 4, nil)
	write := func(id int, name string, text []byte) {
		if err := os.WriteFile(filepath.Join(c.folder(id), name), text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	stop := func(id int) {
		c.run[id].Signal(syscall.SIGTERM)
		c.run[id].WaitExit()
	}
	first, err := os.ReadFile(filepath.Join(c.folder(4), "cluster.toml"))
	if err != nil {
		t.Fatal(err)
	}
	c.start(1, 2, 3, 4)
	c.submitAt(4, "before")
	for id := 2; id <= 3; id++ {
		stop(id)
		must(t, "recover", "--dir", c.folder(id))
		c.start(id)
		c.inEpoch(id, uint32(id))
	}
	for id := 1; id <= 3; id++ {
		c.inEpoch(id, 3)
		stop(id)
		write(id, "epochs/removed.json", []byte(`{"before":3,"first":1}`))
		c.start(id)
	}
	c.kill(4)
	c.identityOnly(4)
	write(4, "cluster.toml", first)
	c.start(4)
	c.inEpoch(4, 4)
	c.submitAt(4, "after")
	c.agree(2, 1, 2, 3, 4)
}
