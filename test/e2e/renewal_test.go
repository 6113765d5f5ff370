package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestRenewals: a replica whose log is gone, and one that its operator does not trust, come back by prime run
// alone, with new keys, while updates come. Nothing that was acknowledged is lost or done twice.
func TestRenewals(t *testing.T) {
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	streams := []*stream{c.stream(1), c.stream(4)}
	for _, s := range streams {
		s.send(30)
	}
	c.submitAt(3, "r3 takes part") // else it may have nothing to forget
	signed := filepath.Join(t.TempDir(), "change.json")
	c.Change(c.Dir, "limits.sessions=20000", "--out", signed).Must()
	c.Kill(3)
	for _, name := range memory {
		if err := os.RemoveAll(filepath.Join(c.DirOf(3), name)); err != nil {
			t.Fatal(err)
		}
	}
	c.Start(3)
	c.WaitEpoch(2, 3)
	refuse(t, 1, []string{"recover", "--dir", c.DirOf(2)}, "stop it first")
	c.Stop(2)
	must(t, "recover", "--dir", c.DirOf(2), "--why", "it was cleaned")
	c.Start(2)
	c.WaitEpoch(3, 2)
	for _, s := range streams {
		s.send(30)
		s.end()
	}
	c.submitAt(2, "r2 is back")
	c.submitAt(3, "r3 is back")
	place := c.agree(123, 1, 2, 3, 4)
	text := must(t, "watch", "--dir", c.DirOf(1), "--from", "1", "--count", fmt.Sprint(place.Delivered))
	for _, i := range []int{1, 4} {
		for n := 1; n <= 60; n++ {
			once(t, text, fmt.Sprintf("stream of r%d %d", i, n))
		}
	}
	once(t, text, "r2 is back")
	once(t, text, "r3 is back")
	c.Run("change", "submit", "--dir", c.Dir, "--yes", signed).Must() // it was signed before both rotations
	c.WaitEpoch(4, 1)
}
