package succession

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// markSurvivor is prime recover --survivor.
func markSurvivor(cfg config.Config, why string) error {
	dir, err := datadir.Open(cfg.Dir)
	if err != nil {
		return err
	}
	return errors.Join(dir.MarkSurvivor(cfg, why), dir.Close())
}

// recoverAll stops the replicas, runs a form of prime recover in their directories, and starts them.
func (c *storedCluster) recoverAll(command func(config.Config, string) error, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.Kill(id)
		c.must(command(c.load(id), "a test"))
	}
	for _, id := range ids {
		c.Restart(id)
	}
	vtime.Elapse(10 * time.Second)
}

// force makes a forced reconfiguration that keeps all replicas.
func (c *storedCluster) force(from int) error {
	manager, key := c.confirming()
	_, err := manager.Reconfigure(c.limit(), manage.Change{Survivors: true, From: from}, key)
	return err
}

// wantRefusal checks that a forced reconfiguration names the remedy, and begins no epoch.
func (c *storedCluster) wantRefusal(from int) {
	c.t.Helper()
	epoch := c.Replica(1).Status().Epoch
	if err := c.force(from); !strings.Contains(fmt.Sprint(err), "prime recover --survivor --dir") {
		c.t.Fatalf("the forced change returned %v", err)
	}
	if now := c.Replica(1).Status().Epoch; now != epoch {
		c.t.Fatalf("the refused change has begun epoch %d", now)
	}
}

// wantResumed checks that all replicas continue from a state.
func (c *storedCluster) wantResumed(state string) {
	c.t.Helper()
	c.conn = c.Client()
	c.submit("z")
	for _, id := range c.IDs() {
		c.wantState(id, state+"z")
		c.must(c.failure(id))
	}
}

// Survivors sign nothing in their epoch, even if they all agree, and resume after a forced change.
//
//make:test-long
//make:test-virtual embedded
func TestSurvivorsResume(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.submit("a")
		c.Checkpoint()
		c.submit("b")
		c.recoverAll(markSurvivor, c.IDs()...)
		for _, id := range c.IDs() {
			if s := c.Replica(id).Status(); !strings.HasPrefix(s.State, "renewing") || s.Counters.Signed != 0 {
				c.t.Fatalf("r%d is %s, and has signed %d messages", id, s.State, s.Counters.Signed)
			}
		}
		c.must(c.force(0))
		c.wantResumed("ab")
	})
}

// An operator has run prime recover on all replicas, and follows the errors of the forced change.
//
//make:test-long
//make:test-virtual epoch_1/embedded
func TestRecoverEverywhere(t *testing.T) {
	for _, changes := range []int{0, 1} {
		t.Run(fmt.Sprint("epoch ", changes+1), func(t *testing.T) {
			runStored(t, recognized, func(c *storedCluster, _ hosting) {
				c.submit("a")
				for range changes {
					c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
				}
				c.submit("b")
				c.recoverAll(prime.Forget, c.IDs()...)
				c.wantRefusal(0)
				c.recoverAll(markSurvivor, 1)
				c.wantRefusal(1) // the others could not sign in the next epoch
				c.recoverAll(markSurvivor, 2, 3, 4)
				c.must(c.force(0))
				c.wantResumed("ab")
			})
		})
	}
}

// The disk of r1 is from before an ordinary change, so r1 may have signed in its epoch.
//
//make:test-long
func TestSurvivorDoesNotSignInALaterEpoch(t *testing.T) {
	runStored(t, []hosting{embedded}, func(c *storedCluster, _ hosting) {
		c.submit("a")
		c.Kill(1)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.submit("b")
		c.Kill(4)
		c.recoverAll(markSurvivor, 1)
		c.Wait("r1 in epoch 2", func() bool { return c.Replica(1).Status().Epoch == 2 })
		vtime.Elapse(time.Minute)
		if s := c.Replica(1).Status(); !strings.HasPrefix(s.State, "renewing") || s.Counters.Signed != 0 {
			c.t.Fatalf("r1 is %s, and has signed %d messages", s.State, s.Counters.Signed)
		}
		c.Restart(4)
		c.wantResumed("ab")
	})
}

// A single survivor in a running cluster gets a new key from its peers.
//
//make:test-long
//make:test-virtual embedded
func TestSurvivorAmongRunningPeers(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.submit("a")
		before, _ := c.Config().Replica(4)
		c.recoverAll(markSurvivor, 4)
		c.Wait("a key rotation", func() bool { return c.Replica(4).Status().Epoch == 2 })
		if after, _ := c.Config().Replica(4); after.PublicKey.Equal(before.PublicKey) {
			c.t.Error("r4 has kept its key")
		}
		c.wantResumed("a")
	})
}

// forceReplacing forces a change that replaces replicas, and returns a function that starts the new ones.
func (c *storedCluster) forceReplacing(ids ...int) (start func()) {
	c.t.Helper()
	manager, key := c.confirming()
	change, epoch := manage.Change{Survivors: true}, c.Config().Epoch
	dir := func(id int) string { return fmt.Sprintf("%s/epoch%d-r%d", root, epoch+1, id) }
	for _, id := range ids {
		change.Replace = append(change.Replace, testcluster.Keygen(c.t, dir(id), id))
	}
	result, err := manager.Reconfigure(c.limit(), change, key)
	c.must(err)
	vtime.Elapse(10 * time.Second)
	return func() {
		for _, id := range ids {
			cfg := testcluster.Join(c.t, dir(id), result.Next, config.Local(), testcluster.Operators(key))
			c.servers[id], c.served[id] = dbServer{}, nil
			c.open(cfg, app.Durable(&c.servers[id]))
		}
	}
}

// Two restored replicas continue with two new ones.
//
//make:test-long
//make:test-virtual embedded
func TestSurvivorsWithReplacedReplicas(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.submit("a")
		c.Kill(3)
		c.Kill(4)
		c.recoverAll(markSurvivor, 1, 2)
		c.forceReplacing(3, 4)()
		c.wantResumed("a")
	})
}

// Copied directories have new files, which a start detects.
func TestSurvivorsInCopies(t *testing.T) {
	runStored(t, []hosting{embedded}, func(c *storedCluster, _ hosting) {
		c.submit("a")
		c.Kill(4)
		c.recoverAll(func(cfg config.Config, why string) error {
			c.must(vfs.Rename(cfg.Dir, cfg.Dir+".old"))
			c.copyTree(cfg.Dir+".old", cfg.Dir)
			return markSurvivor(cfg, why)
		}, 1, 2, 3)
		c.forceReplacing(4)()
		c.wantResumed("a")
	})
}

// The forced epoch never gets a quorum, so its logs stay empty. The operator repeats the whole procedure.
//
//make:test-long
func TestSurvivorsOfAnEmptyEpoch(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.submit("a")
		c.Kill(3)
		c.Kill(4)
		c.recoverAll(markSurvivor, 1, 2)
		c.forceReplacing(3, 4)
		c.recoverAll(markSurvivor, 1, 2)
		c.forceReplacing(3, 4)()
		c.wantResumed("a")
	})
}

// No checkpoint has a copy of a state that the application transfers itself, so an unusable log must not discard it.
func TestSurvivorWithoutLogKeepsResumer(t *testing.T) {
	runResumers(t, []hosting{embedded}, func(c *storedCluster) {
		c.wantCount(1)
		vtime.Elapse(2 * time.Second)
		for _, id := range c.IDs() {
			c.Kill(id)
		}
		c.recoverAll(func(cfg config.Config, why string) error {
			return errors.Join(markSurvivor(cfg, why), vfs.RemoveAll(filepath.Join(cfg.Dir, datadir.LogDir)))
		}, 1)
		if c.disks[1] != c.disks[2] {
			c.t.Errorf("r1 has %+v, and r2 has %+v", c.disks[1], c.disks[2])
		}
	})
}
