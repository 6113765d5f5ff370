package e2e

import (
	"os"
	"path/filepath"
	"testing"
)

// TestSkipsDroppedChanges: a replica returns with its first cluster.toml after its peers have dropped the next change.
func TestSkipsDroppedChanges(t *testing.T) {
	long(t)
	c := joined(t, 4, nil)
	write := func(id int, name string, text []byte) {
		if err := os.WriteFile(filepath.Join(c.DirOf(id), name), text, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	first, err := os.ReadFile(filepath.Join(c.DirOf(4), "cluster.toml"))
	if err != nil {
		t.Fatal(err)
	}
	c.Start(1, 2, 3, 4)
	c.submitAt(4, "before")
	for id := 2; id <= 3; id++ {
		c.Stop(id)
		must(t, "recover", "--dir", c.DirOf(id))
		c.Start(id)
		c.WaitEpoch(uint32(id), id)
	}
	for id := 1; id <= 3; id++ {
		c.WaitEpoch(3, id)
		c.Stop(id)
		write(id, "epochs/removed.json", []byte(`{"before":3,"first":1}`))
		c.Start(id)
	}
	c.Kill(4)
	c.Wipe(4, identity...)
	write(4, "cluster.toml", first)
	c.Start(4)
	c.WaitEpoch(4, 4)
	c.submitAt(4, "after")
	c.agree(2, 1, 2, 3, 4)
}
