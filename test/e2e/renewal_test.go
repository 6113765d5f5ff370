package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/primebft/prime/internal/lab/wait"
)

// TestRenewals: a replica whose log is gone, and one that its operator does not trust, come back by prime run
// alone, with new keys, while updates come. Nothing that was acknowledged is lost or done twice.
func TestRenewals(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := durable(t)
	c.start(1, 2, 3, 4)
	streams := []*stream{c.stream(1), c.stream(4)}
	for _, s := range streams {
		s.send(30)
	}
	c.submitAt(3, "r3 takes part") // else it may have nothing to forget
	change := []string{"change", "--dir", c.dir, "--operator-key", filepath.Join(c.dir, "operator.key"), "--yes"}
	signed := filepath.Join(t.TempDir(), "change.json")
	if r := prime(t, nil, append(change, "limits.sessions=20000", "--out", signed)...); r.code != 0 {
		t.Fatalf("%+v", r)
	}
	c.kill(3)
	for _, name := range memory {
		if err := os.RemoveAll(filepath.Join(c.folder(3), name)); err != nil {
			t.Fatal(err)
		}
	}
	c.start(3)
	c.inEpoch(3, 2)
	refuse(t, 1, []string{"recover", "--dir", c.folder(2)}, "stop it first")
	c.run[2].Signal(syscall.SIGTERM)
	c.run[2].WaitExit()
	must(t, "recover", "--dir", c.folder(2), "--why", "it was cleaned")
	c.start(2)
	c.inEpoch(2, 3)
	for _, s := range streams {
		s.send(30)
		s.end()
	}
	c.submitAt(2, "r2 is back")
	c.submitAt(3, "r3 is back")
	place := c.agree(123, 1, 2, 3, 4)
	text := must(t, "watch", "--dir", c.folder(1), "--from", "1", "--count", fmt.Sprint(place.Delivered))
	for _, i := range []int{1, 4} {
		for n := 1; n <= 60; n++ {
			once(t, text, fmt.Sprintf("stream of r%d %d", i, n))
		}
	}
	once(t, text, "r2 is back")
	once(t, text, "r3 is back")
	if r := prime(t, nil, "change", "submit", "--dir", c.dir, "--yes", signed); r.code != 0 {
		t.Fatalf("a change from before both rotations: %+v", r)
	}
	c.inEpoch(1, 4)
}

// inEpoch waits until a replica is in an epoch: it is ready as soon as it answers, and may join a moment later.
func (c *cluster) inEpoch(id int, epoch uint32) {
	c.t.Helper()
	wait.Within(c.t, patience, func() error {
		if s := c.status(id); s.Epoch != epoch {
			return fmt.Errorf("r%d is %s in epoch %d, want %d", id, s.State, s.Epoch, epoch)
		}
		return nil
	})
}
