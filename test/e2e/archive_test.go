package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Archives from before the first start rebuild their replicas after a reconfiguration, in which r6 became r2, and after
// key rotations. One comes from prime archive, and one from tar. A third is unpacked with tar.
func TestLostDisksWithOldArchives(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--k", "1")
	archive := func(name string) string { return filepath.Join(c.Dir, name+"-keys.tar") }
	must(t, "archive", "--dir", c.DirOf(6), archive("r6"))
	must(t, "archive", "--dir", c.DirOf(2), archive("r2"))
	must(t, "archive", "--dir", c.DirOf(4), archive("r4"))
	c.sh(`tar -C r3 -cf r3-keys.tar cluster.toml operators.toml node.toml replica.key
		echo '# appended' >>r3/node.toml; tar -C r3 -rf r3-keys.tar node.toml`)
	c.Start(1, 2, 3, 4, 5, 6)
	must(t, "submit", "--dir", c.Dir, "before")
	c.Change(c.Dir, "k=0", "--remove-replica", "r2", "--remove-replica", "r5").Must()
	refuse(t, 2, []string{"archive", "--from", archive("r2"), "--trusted", c.Dir}, "wrong key")

	epoch := uint32(2)
	lose := func(id int, rebuild func()) {
		c.WaitEpoch(epoch, 1, 3, 4, 6)
		must(t, "submit", "--dir", c.Dir, "between")
		c.Kill(id)
		if err := os.RemoveAll(c.DirOf(id)); err != nil {
			t.Fatal(err)
		}
		rebuild()
		c.Start(id)
		epoch++
		c.WaitEpoch(epoch, id)
		must(t, "status", "--dir", c.DirOf(id), "--wait")
	}
	lose(6, func() {
		said := must(t, "recover", "--dir", c.DirOf(6), "--archive", archive("r6"), "--trusted", c.Dir)
		if !strings.HasPrefix(said, "r2 will rotate") {
			t.Errorf("want r2 in %q", said)
		}
	})
	lose(3, func() {
		must(t, "recover", "--dir", c.DirOf(3), "--archive", archive("r3"), "--trusted", c.Dir)
		c.sh(`grep appended r3/node.toml`)
	})
	lose(4, func() { c.sh(`mkdir -m 700 r4; tar -C r4 -xf r4-keys.tar; cp cluster.toml operators.toml r4`) })
	must(t, "submit", "--dir", c.Dir, "after")
	c.agree(5, 1, 3, 4, 6)

	// A session key starts the replica, but cannot replace the identity key.
	c.sh(`mkdir swapped; cp r3/*.toml swapped; cp r3/session-*.key swapped/replica.key`)
	refuse(t, 2, []string{"archive", "--dir", filepath.Join(c.Dir, "swapped"), "-"}, "not the identity key")
}

// Without a quorum to certify new keys, rebuilt replicas must take part in the reset.
func TestLostDisksResetEphemeralCluster(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "--storage", "ephemeral", "--reset", "automatic")
	c.Start(1, 2, 3, 4)
	must(t, "status", "--dir", c.Dir, "--wait")
	must(t, "submit", "--dir", c.Dir, "before")
	c.Kill(3, 4)
	for _, id := range []int{3, 4} {
		archive := c.DirOf(id) + "-keys.tar"
		must(t, "archive", "--dir", c.DirOf(id), archive)
		if err := os.RemoveAll(c.DirOf(id)); err != nil {
			t.Fatal(err)
		}
		must(t, "recover", "--dir", c.DirOf(id), "--archive", archive, "--trusted", c.Dir)
	}
	c.Start(3, 4)
	c.WaitEpoch(2, c.IDs...)
	must(t, "submit", "--dir", c.Dir, "after")
}
