package releases

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/lab/wait"
)

// TestRostersInMixedCluster: a change is made while only r1 is upgraded. r2 signs its roster after its own upgrade,
// which completes the proof although two replicas still run release 5.
func TestRostersInMixedCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c := newCluster(t, release5)
	first, err := config.LoadCluster(filepath.Join(c.folder(1), config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	c.start(release5, c.all...)
	client := c.client(release5, 4, 100)
	client.more(5)
	c.roll(client, 1)
	today.prime(t, "change", "--dir", c.folder(1), "--operator-key", c.operatorKey(), "--yes", "limits.sessions=20000")
	client.more(5)
	c.roll(client, 2)
	anchor := succession.RosterOf(&first)
	for _, id := range []int{1, 2} {
		wait.For(t, func() error {
			store, err := succession.OpenStore(c.folder(id), first.ID)
			if err != nil {
				return err
			}
			signed, _ := store.At(2)
			if _, err := anchor.Next(signed); err != nil {
				return fmt.Errorf("r%d: %w", id, err)
			}
			return nil
		})
	}
}
