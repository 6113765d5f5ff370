package succession

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/server/datadir"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

var recognized = []hosting{embedded, atSocket}

var resettable = primetest.WithConfig(func(c *config.Cluster, n *config.Node) {
	c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
})

var ephemeral = primetest.WithConfig(func(_ *config.Cluster, n *config.Node) {
	n.Storage.Mode = config.StorageEphemeral
})

// copies returns the states that Prime has saved in a directory.
func (c *storedCluster) copies(dir string) (states []string) {
	entries, err := vfs.ReadDir(dir)
	c.must(err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "database-") {
			packed, err := vfs.ReadFile(filepath.Join(dir, e.Name()))
			c.must(err)
			from, err := gzip.NewReader(bytes.NewReader(packed))
			c.must(err)
			state, err := io.ReadAll(from)
			c.must(err)
			states = append(states, string(state))
		}
	}
	return states
}

// wantRebuilt checks that a replica follows the cluster, and which copies it has kept.
func (c *storedCluster) wantRebuilt(id int, state string, copies ...string) {
	c.t.Helper()
	if answer, err := c.Replica(id).Query(c.limit(), nil); err == nil && string(answer.Value) != state {
		c.t.Errorf("r%d answers %q, want %q", id, answer.Value, state)
	}
	c.submit("z")
	c.must(c.failure(id))
	c.wantState(id, state+"z")
	if got := c.copies(c.Dir(id)); !slices.Equal(got, copies) {
		c.t.Errorf("r%d has saved the states %q, want %q", id, got, copies)
	}
}

// TestRecoveredReplicaWithItsDatabase: r4 misses a change, and is recovered with the current cluster.toml. It cannot
// know that the change was not a forced one, so it saves the database.
func TestRecoveredReplicaWithItsDatabase(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.submit("a")
		c.LoseDisk(4)
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.submit("b")
		c.must(vfs.WriteFile(filepath.Join(c.Dir(4), config.ClusterFile), c.Config().Encode(), 0o644))
		c.Restart(4)
		c.wantState(4, "ab")
		c.wantRebuilt(4, "ab", "a")
	})
}

// TestRecoverReplacesAWrongDatabase: the database has a valid position, but an intruder has changed its content.
//
//make:test-long
//make:test-virtual all/checkpoint=false/embedded
func TestRecoverReplacesAWrongDatabase(t *testing.T) {
	for name, command := range map[string]func(config.Config) error{
		"all": func(cfg config.Config) error { return prime.Forget(cfg, "a test") },
		"application": func(cfg config.Config) error {
			dir, err := datadir.Open(cfg.Dir)
			if err != nil {
				return err
			}
			return errors.Join(dir.CondemnApplication(cfg), dir.Close())
		},
	} {
		for _, checkpoint := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/checkpoint=", checkpoint), func(t *testing.T) {
				runStored(t, recognized, func(c *storedCluster, _ hosting) {
					c.submit("a")
					if checkpoint {
						c.Checkpoint()
					}
					c.submit("b")
					c.Kill(4)
					c.must(c.servers[4].with(func() { c.servers[4].last.state = []byte("wrong") }))
					c.must(command(c.load(4)))
					c.Restart(4)
					c.wantRebuilt(4, "ab")
				})
			})
		}
	}
}

// TestResetSavesTheDatabases: the cluster starts empty without an operator, and each replica keeps a copy of its state.
func TestResetSavesTheDatabases(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.submit("a")
		for _, id := range c.IDs() {
			c.Kill(id)
		}
		for _, id := range c.IDs() {
			c.Restart(id)
		}
		for range 30 {
			vtime.Elapse(time.Second)
			for _, id := range c.IDs() {
				if errors.Is(c.Replica(id).Err(), errkind.ErrReset) {
					c.Restart(id)
				}
			}
		}
		c.conn = c.Client()
		c.wantRebuilt(2, "", "a")
	}, resettable)
}

// discard executes "abbbbbb", and forces a change that keeps "a". r4 stays down. The new stream has the updates in later,
// and then a checkpoint. lose runs when the cluster has lost its quorum.
func (c *storedCluster) discard(later string, lose func()) {
	c.submit("a")
	c.Kill(1)
	for range 6 {
		c.submit("b")
	}
	vtime.Elapse(time.Second)
	c.Kill(3)
	c.Kill(4)
	lose()
	c.Restart(1)
	vtime.Elapse(10 * time.Second)
	manager, key := c.confirming()
	_, err := manager.Reconfigure(c.limit(), manage.Change{Survivors: true, From: 1, Absent: []int{3, 4}}, key)
	c.must(err)
	c.startAfterRollback(2)
	c.startAfterRollback(3)
	c.conn = c.Client()
	for _, text := range later {
		c.submit(string(text))
	}
	if later != "" {
		c.Checkpoint()
	}
}

func (c *storedCluster) startAfterRollback(id int) {
	for range 2 { // the first start ends with ErrGivenUp
		c.Restart(id)
		vtime.Elapse(20 * time.Second)
	}
}

// passing are enough updates for the new stream to pass the position of a discarded database.
const passing = "123456789012"

// TestForcedChangeSavesADiscardedDatabase: r4 returns before or after the new stream has passed its position.
//
//make:test-long
func TestForcedChangeSavesADiscardedDatabase(t *testing.T) {
	for _, later := range []string{"", passing} {
		runStored(t, recognized, func(c *storedCluster, _ hosting) {
			c.discard(later, func() {})
			c.startAfterRollback(4)
			c.wantRebuilt(4, "a"+later, "abbbbbb")
		})
	}
}

// TestDiscardedDatabaseBesideALostDisk: r4 returns with only its database, after the change that followed the forced one.
//
//make:test-long
func TestDiscardedDatabaseBesideALostDisk(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, _ hosting) {
		c.discard(passing, func() { c.LoseDisk(4) })
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.must(vfs.WriteFile(filepath.Join(c.Dir(4), config.ClusterFile), c.Config().Encode(), 0o644))
		c.Restart(4)
		c.wantState(4, "a"+passing)
		c.wantRebuilt(4, "a"+passing, "abbbbbb")
	})
}

// follow starts a follower with the database c.servers[0], as prime follow does. It returns a function that stops it.
func (c *storedCluster) follow(host hosting, dir string) (stop func()) {
	quiet, a := slog.New(slog.DiscardHandler), app.Application(app.Durable(&c.servers[0]))
	ctx, cancel := context.WithCancel(c.t.Context())
	var serving sync.WaitGroup
	c.must(vfs.MkdirAll(dir, 0o700))
	if host == atSocket {
		s, process := appsocket.New(appsocket.Info{Cluster: c.Config().ID, Epoch: 1, Follower: true}, quiet), a
		c.must(s.Listen(dir, ""))
		serving.Go(func() {
			_ = remote.Serve(ctx, filepath.Join(dir, appsocket.SocketName), process, remote.Options{Log: quiet})
		})
		a = s
	}
	f, err := follow.Open(c.limit(), follow.Config{Cluster: c.Config(), Key: c.ClientKey(), DataDir: dir, Log: quiet}, a)
	c.must(err)
	return func() {
		cancel()
		c.must(f.Close())
		serving.Wait()
	}
}

// TestForcedChangeSavesAFollowersDatabase: the follower is off during a forced change, and during an ordinary one.
//
//make:test-long
func TestForcedChangeSavesAFollowersDatabase(t *testing.T) {
	runStored(t, recognized, func(c *storedCluster, host hosting) {
		const dir = root + "/follower"
		c.discard(passing, c.follow(host, dir))
		c.startAfterRollback(4)
		for _, state := range []string{"a" + passing + "y", "a" + passing + "yzy"} {
			stop := c.follow(host, dir)
			c.submit("y")
			c.wantState(0, state)
			stop()
			if got := c.copies(dir); !slices.Equal(got, []string{"abbbbbb"}) {
				c.t.Errorf("at %q, the follower has saved the states %q", state, got)
			}
			c.submit("z")
			c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 20000+len(state))}})
		}
	})
}

// TestRecreatedDirectoriesKeepTheDatabases: all directories are lost, and the cluster starts again at its first record.
// r4 has the only copy of "ab". It starts with the others, or after an epoch has ended beyond its position.
//
//make:test-long
//make:test-virtual durable/late=false/embedded
func TestRecreatedDirectoriesKeepTheDatabases(t *testing.T) {
	for name, options := range map[string][]primetest.Option{"durable": nil, "ephemeral": {ephemeral}} {
		for _, late := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/late=", late), func(t *testing.T) {
				runStored(t, recognized, func(c *storedCluster, host hosting) {
					c.recreate(late)
					if late || name == "ephemeral" && host == atSocket { // nothing shows that the history is another
						c.wantRebuilt(4, passing, "ab")
						return
					}
					err := c.failure(4)
					if c.servers[4].state() != "ab" || !strings.Contains(fmt.Sprint(err), "move the database") {
						c.t.Errorf("r4 has %q, and the copies %q; its error: %v", c.servers[4].state(),
							c.copies(c.Dir(4)), err)
					}
					c.Kill(4)
				}, options...)
			})
		}
	}
}

func (c *storedCluster) recreate(late bool) {
	c.submit("a")
	c.submit("b")
	for _, id := range c.IDs() {
		c.LoseDisk(id)
		c.must(vfs.WriteFile(filepath.Join(c.Dir(id), config.NewFile), nil, 0o644))
	}
	for _, id := range c.IDs()[:3] {
		c.servers[id] = dbServer{}
		c.Restart(id)
	}
	if !late {
		c.Restart(4)
	}
	c.conn = c.Client()
	for _, text := range passing {
		c.submit(string(text))
	}
	if late {
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}})
		c.Restart(4)
		vtime.Elapse(20 * time.Second)
	}
}

// TestRoutineSavesNoDatabase: r4 is recovered again and again, and misses updates each time.
//
//make:test-long
//make:test-virtual ephemeral/embedded
func TestRoutineSavesNoDatabase(t *testing.T) {
	for name, options := range map[string][]primetest.Option{"durable": nil, "ephemeral": {ephemeral}} {
		t.Run(name, func(t *testing.T) {
			runStored(t, recognized, func(c *storedCluster, _ hosting) {
				c.submit("a")
				for _, state := range []string{"ab", "abzb"} {
					c.Kill(4)
					c.submit("b")
					c.Reconfigure(config.Edits{Settings: []string{fmt.Sprint("limits.sessions=", 20000+len(state))}})
					c.must(prime.Forget(c.load(4), "a test"))
					c.Restart(4)
					c.wantState(4, state)
					c.wantRebuilt(4, state)
				}
			}, options...)
		})
	}
}
