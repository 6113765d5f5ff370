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
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newGroup(t, 1, 1)
	archive := func(name string) string { return filepath.Join(c.dir, name+"-keys.tar") }
	must(t, "archive", "--dir", c.folder(6), archive("r6"))
	must(t, "archive", "--dir", c.folder(2), archive("r2"))
	must(t, "archive", "--dir", c.folder(4), archive("r4"))
	c.sh(`tar -C r3 -cf r3-keys.tar cluster.toml operators.toml node.toml replica.key
		echo '# appended' >>r3/node.toml; tar -C r3 -rf r3-keys.tar node.toml`)
	c.start(1, 2, 3, 4, 5, 6)
	must(t, "submit", "--dir", c.dir, "before")
	r := prime(t, nil, "change", "--dir", c.dir, "--operator-key", filepath.Join(c.dir, "operator.key"), "--yes", "k=0",
		"--remove-replica", "r2", "--remove-replica", "r5")
	if r.code != 0 {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	refuse(t, 2, []string{"archive", "--from", archive("r2"), "--trusted", c.dir}, "wrong key")

	epoch := uint32(2)
	lose := func(id int, rebuild func()) {
		for _, member := range []int{1, 3, 4, 6} {
			c.inEpoch(member, epoch)
		}
		must(t, "submit", "--dir", c.dir, "between")
		c.kill(id)
		if err := os.RemoveAll(c.folder(id)); err != nil {
			t.Fatal(err)
		}
		rebuild()
		c.start(id)
		epoch++
		c.inEpoch(id, epoch)
		must(t, "status", "--dir", c.folder(id), "--wait")
	}
	lose(6, func() {
		said := must(t, "recover", "--dir", c.folder(6), "--archive", archive("r6"), "--trusted", c.dir)
		if !strings.HasPrefix(said, "r2 will rotate") {
			t.Errorf("want r2 in %q", said)
		}
	})
	lose(3, func() {
		must(t, "recover", "--dir", c.folder(3), "--archive", archive("r3"), "--trusted", c.dir)
		c.sh(`grep appended r3/node.toml`)
	})
	lose(4, func() { c.sh(`mkdir -m 700 r4; tar -C r4 -xf r4-keys.tar; cp cluster.toml operators.toml r4`) })
	must(t, "submit", "--dir", c.dir, "after")
	c.agree(5, 1, 3, 4, 6)

	// A session key starts the replica, but cannot replace the identity key.
	c.sh(`mkdir swapped; cp r3/*.toml swapped; cp r3/session-*.key swapped/replica.key`)
	refuse(t, 2, []string{"archive", "--dir", filepath.Join(c.dir, "swapped"), "-"}, "not the identity key")
}

// Without a quorum to certify new keys, rebuilt replicas must take part in the reset.
func TestLostDisksResetEphemeralCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newGroup(t, 1, 0, "--storage", "ephemeral", "--reset", "automatic")
	c.start(1, 2, 3, 4)
	must(t, "status", "--dir", c.dir, "--wait")
	must(t, "submit", "--dir", c.dir, "before")
	c.kill(3, 4)
	for _, id := range []int{3, 4} {
		archive := c.folder(id) + "-keys.tar"
		must(t, "archive", "--dir", c.folder(id), archive)
		if err := os.RemoveAll(c.folder(id)); err != nil {
			t.Fatal(err)
		}
		must(t, "recover", "--dir", c.folder(id), "--archive", archive, "--trusted", c.dir)
	}
	c.start(3, 4)
	for id := 1; id <= 4; id++ {
		c.inEpoch(id, 2)
	}
	must(t, "submit", "--dir", c.dir, "after")
}
