package succession

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

// waitRosters waits until the files of some replicas prove the running epoch from an anchor.
func (c cluster) waitRosters(anchor config.Cluster, ids ...int) {
	c.t.Helper()
	trusted, running := succession.RosterOf(&anchor), c.Config()
	for _, id := range ids {
		c.Wait(fmt.Sprintf("the rosters of r%d", id), func() bool {
			store, err := succession.OpenStore(c.Dir(id), anchor.ID)
			c.must(err)
			last, err := trusted.Follow(store.Shortest(trusted, running.Epoch))
			c.must(err)
			return last.Config == running.Digest()
		})
	}
}

// restoreSavedKeys replaces a replica's disk by its identity key and an old configuration, and waits for its new key.
func (c cluster) restoreSavedKeys(id int, saved config.Cluster) {
	c.t.Helper()
	epoch := c.Config().Epoch
	c.LoseDisk(id)
	c.must(vfs.WriteFile(filepath.Join(c.Dir(id), config.ClusterFile), saved.Encode(), 0o644))
	c.Restart(id)
	c.Wait("the key rotation", func() bool { return c.Replica(id).Status().Epoch > epoch })
	c.WaitConverged()
}

// dropRosters stops all replicas, and leaves their directories as release 1.5.0 would have.
func (c cluster) dropRosters() {
	for _, id := range c.IDs() {
		c.Kill(id)
		if err := vfs.Remove(filepath.Join(c.Dir(id), succession.File)); !errors.Is(err, fs.ErrNotExist) {
			c.must(err)
		}
	}
}

func hasWarning(r *prime.Replica, name string) bool {
	return slices.ContainsFunc(r.Status().Troubles, func(t health.Trouble) bool { return t.Name == name })
}

//make:test-long
//make:test-virtual n=4
func TestReturnsWithOneOriginalPeer(t *testing.T) {
	runSizes(t, func(t *testing.T, c cluster) {
		saved, kept := c.Config(), c.add(c.Client(), 5)
		for _, id := range c.IDs()[2:] {
			c.Replace(id)
		}
		c.restoreSavedKeys(2, saved)
		c.waitRosters(saved, c.IDs()...)
		c.wantCount(c.Client(), kept)
		c.waitCount(2, kept+1)
	})
}

// The keys that could sign the rosters of 2n rotations are gone when the cluster is upgraded.
//
//make:test-long
func TestReturnsFromBeforeRosters(t *testing.T) {
	runSizes(t, func(t *testing.T, c cluster) {
		saved, kept := c.Config(), c.add(c.Client(), 5)
		for _, id := range slices.Repeat(c.IDs(), 2) {
			epoch := c.Config().Epoch
			c.Kill(id)
			logs, err := vfs.Match(c.Dir(id), "journal*")
			c.must(err)
			for _, log := range logs {
				c.must(vfs.RemoveAll(filepath.Join(c.Dir(id), filepath.Base(log))))
			}
			c.Restart(id)
			c.Wait("the key rotation", func() bool { return c.Replica(id).Status().Epoch > epoch })
			c.WaitConverged()
		}
		c.waitRosters(saved, c.IDs()...)
		upgraded := c.Config()
		c.dropRosters()
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		c.WaitConverged()
		c.restoreSavedKeys(2, saved)
		c.waitRosters(upgraded, c.IDs()...)
		c.wantCount(c.Client(), kept)
		c.waitCount(2, kept+1)
	})
}

// r1 is down, so the removed r7 never finishes waiting for it. Its signature arrives nevertheless.
func TestRemovedReplicasSign(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first := c.Config()
		c.add(c.Client(), 1)
		c.Kill(1)
		manager, _ := c.sign(manage.Change{Absent: []int{1},
			Edits: config.Edits{Settings: []string{"f=1", "k=1"}, Remove: []int{7}}})
		_, err := manager.Submit(t.Context(), changeFile)
		c.must(err)
		c.Wait("the signature of r7", func() bool {
			store, err := succession.OpenStore(c.Dir(2), first.ID)
			c.must(err)
			s, _ := store.At(2)
			return s.SignedBy(first.Replicas[6].PublicKey)
		})
	}, primetest.WithSize(2, 0))
}

//make:test-long
func TestRostersOutliveAllDisks(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first := c.Config()
		c.add(c.Client(), 1)
		c.Resize(1, 0)
		for _, id := range c.IDs() {
			c.restoreSavedKeys(id, c.Config())
			c.waitRosters(first, id)
		}
	}, primetest.WithSize(2, 0))
}

// f replicas stay down, and the others lose their memory twice.
//
//make:test-long
//make:test-virtual n=4
func TestRostersSurviveResets(t *testing.T) {
	runSizes(t, func(t *testing.T, c cluster) {
		first := c.Config()
		for _, id := range c.IDs()[:first.F] {
			c.Kill(id)
		}
		up := c.IDs()[first.F:]
		for epoch := uint32(2); epoch <= 3; epoch++ {
			c.restartInto(epoch, up...)
			c.waitRosters(first, up[0])
		}
	}, primetest.WithConfig(func(c *config.Cluster, n *config.Node) {
		c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
	}))
}

// A power loss takes all signatures. Each replica signs again when it starts.
func TestRosterGapWarning(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first := c.Config()
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.dropRosters()
		c.Restart(1)
		if vtime.Elapse(31 * time.Second); !hasWarning(c.Replica(1), health.RosterGap) {
			t.Fatal("no warning with one signature")
		}
		c.Restart(2)
		c.waitRosters(first, 1, 2)
		if vtime.Elapse(30 * time.Second); hasWarning(c.Replica(1), health.RosterGap) {
			t.Fatal("a warning with two signatures")
		}
	})
}

// A new machine warns while its change is not submitted. Afterwards it copies the rosters without its earlier backoff.
//
//make:test-long
func TestSpareWaitsForItsChange(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 1)
		manager, d := c.sign(manage.Change{Edits: config.Edits{Replace: []config.Replica{c.newSpare(4)}}})
		for _, id := range c.IDs() {
			c.Kill(id) // ten minutes of a running cluster are expensive
		}
		spare := c.startSpare(4, d)
		for _, want := range []bool{false, true} {
			if vtime.Elapse(301 * time.Second); hasWarning(spare, health.NotAdmitted) != want {
				t.Fatalf("want a warning: %v; status: %+v", want, spare.Status().Troubles)
			}
		}
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		c.WaitConverged()
		_, err := manager.Submit(t.Context(), changeFile)
		c.must(err)
		vtime.Elapse(31 * time.Second)
		c.Kill(4)
		store, err := succession.OpenStore(spareDir(4), d.Change.Cluster)
		c.must(err)
		if store.Incomplete(2) != 1 || hasWarning(spare, health.NotAdmitted) {
			t.Errorf("%d rosters; warnings: %+v", store.Count(1, 2), spare.Status().Troubles)
		}
	})
}

// f+1 survivors sign a forced change when it is completed.
func TestSurvivorsSignRoster(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first := c.Config()
		c.add(c.Client(), 1)
		c.keepOnly(2)
		manager, _ := c.sign(manage.Change{Survivors: true, From: 1, Absent: []int{3, 4}})
		_, err := manager.Submit(t.Context(), changeFile)
		c.must(err)
		c.Wait("the forced epoch", func() bool { return c.Config().Epoch == 2 })
		c.waitRosters(first, 1, 2)
	})
}

// An intruder has replaced the signatures in the file of r2. They do not outlast its rejuvenation.
func TestRecoveryDropsForgedRosters(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		first := c.Config()
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.waitRosters(first, c.IDs()...)
		c.Kill(2)
		stored := func() succession.Chain {
			store, err := succession.OpenStore(c.Dir(2), first.ID)
			c.must(err)
			return store.Range(2, 2)
		}
		forged := stored()
		for i := range forged[0].Signatures {
			forged[0].Signatures[i].Value[0]++
		}
		c.must(vfs.WriteFile(filepath.Join(c.Dir(2), succession.File), forged.Records(), 0o644))
		cfg := c.load(2)
		c.must(prime.Forget(cfg, "rejuvenation"))
		c.Restart(2)
		vtime.Elapse(5 * time.Second)
		_, err := succession.RosterOf(&first).Next(stored()[0])
		c.must(err)
	})
}
