package succession

import (
	"crypto/ed25519"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

func (*counter) Query([]byte) ([]byte, bool) { return nil, true }

// withListed lists keys as clients.
func withListed(keys ...ed25519.PrivateKey) primetest.Option {
	return primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		for _, key := range keys {
			c.Clients = append(c.Clients, client.PublicKey(key))
		}
	})
}

func (c cluster) listNewClient() {
	c.Reconfigure(config.Edits{AddClients: [][32]byte{client.PublicKey(client.NewKey())}})
}

// wipe makes a replica rotate its session key.
func (c cluster) wipe(id int) {
	c.LoseDisk(id)
	c.Restart(id)
	c.WaitConverged()
}

//make:test-long
func TestFirstQueryAfterThirtyAddedClients(t *testing.T) {
	key := client.NewKey()
	run(t, func(t *testing.T, c cluster) {
		deployed := c.Config()
		for range 30 {
			c.listNewClient()
		}
		ctx := c.limit(100 * time.Millisecond)
		conn, err := client.Dial(ctx, client.FromCluster(deployed, key))
		c.must(err)
		defer conn.Close()
		_, err = conn.Query(ctx, nil)
		c.must(err)
	}, withListed(key))
}

func TestShortLivedClientFollowsKeyRotations(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		const file = root + "/client.toml"
		saved := c.Config()
		for id := 1; id <= 4; id++ {
			c.wipe(id)
			cfg := client.FromCluster(saved, c.ClientKey())
			cfg.ClusterFile = file
			conn, err := client.Dial(c.limit(time.Second), cfg)
			c.must(err)
			c.must(conn.Close())
			if saved, err = config.LoadCluster(file); err != nil || saved.Digest() != c.Config().Digest() {
				t.Fatalf("after %d rotations, the file has epoch %d: %v", id, saved.Epoch, err)
			}
		}
	})
}

// All clients search at once after a change. They must not evict each other's connections.
//
//make:test-long
func TestManyClientsQueryAfterAChange(t *testing.T) {
	keys := make([]ed25519.PrivateKey, 150)
	for i := range keys {
		keys[i] = client.NewKey()
	}
	run(t, func(t *testing.T, c cluster) {
		var conns []*client.Client
		for _, key := range keys {
			conn, err := client.Dial(t.Context(), client.FromCluster(c.Config(), key))
			c.must(err)
			defer conn.Close()
			conns = append(conns, conn)
		}
		c.listNewClient()
		var querying sync.WaitGroup
		ctx := c.limit(time.Second)
		for _, conn := range conns {
			querying.Go(func() {
				if a, err := conn.Query(ctx, nil); err != nil || a.Epoch != 2 {
					t.Errorf("answer of epoch %d: %v", a.Epoch, err)
				}
			})
		}
		querying.Wait()
	}, withListed(keys...))
}

// pausedFollower returns a follower that stops following epochs after the next change, until resume is called.
func (c cluster) pausedFollower() (f *follow.Follower, resume func()) {
	resumed := make(chan struct{})
	f, err := follow.Open(c.limit(time.Minute), follow.Config{Cluster: c.Config(), Key: c.ClientKey(), Dir: root,
		OnChange: func(config.Cluster) { <-resumed }}, app.Func(func(app.Record) []byte { return nil }))
	c.must(err)
	resume = sync.OnceFunc(func() { close(resumed) })
	c.t.Cleanup(func() { resume(); _ = f.Close() })
	return f, resume
}

// A follower's saved copy and an operator's first directory work after rotations, a change of operators, and a forced
// reconfiguration.
//
//make:test-long
func TestFirstFilesOutlastTheirKeys(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		manager, key := c.Operator()
		first := manage.Cluster{Dir: root + "/first"}
		c.must(vfs.MkdirAll(first.Dir, 0o755))
		for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
			text, err := vfs.ReadFile(manager.Dir + "/" + name)
			c.must(errors.Join(err, vfs.WriteFile(first.Dir+"/"+name, text, 0o644)))
		}
		cfg := follow.Config{Cluster: c.Config(), Key: c.ClientKey(), DataDir: root + "/follower"}
		catchUp := func() {
			state := new(counter)
			f, err := follow.Open(c.limit(time.Minute), cfg, state)
			c.must(err)
			defer f.Close()
			want := c.add(c.Client(), 1)
			if c.must(f.Barrier(c.limit(time.Minute))); state.last.Load() != want {
				t.Errorf("the follower has counted %d updates, want %d", state.last.Load(), want)
			}
		}
		catchUp()
		for id := 1; id <= 4; id++ {
			c.wipe(id)
		}
		c.Kill(3)
		c.Kill(4)
		c.force(manage.Change{Absent: []int{3, 4}})
		c.Restart(3)
		c.Restart(4)
		c.WaitConverged()
		successor := client.NewKey()
		_, err := manager.Reconfigure(t.Context(), manage.Change{
			AddOperators:    []ed25519.PublicKey{successor.Public().(ed25519.PublicKey)},
			RemoveOperators: []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}}, key)
		c.must(err)
		catchUp()
		_, err = first.Reconfigure(t.Context(),
			manage.Change{Edits: config.Edits{Settings: []string{"limits.sessions=20000"}}}, successor)
		c.must(err)
	})
}

//make:test-long
func TestFollowerNoticesSkippedReset(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		c.add(c.Client(), 5)
		f, resume := c.pausedFollower()
		c.restartInto(2, 1)          // a key rotation
		c.restartInto(3, c.IDs()...) // a reset
		c.restartInto(4, 2)          // another key rotation
		vtime.Elapse(10 * time.Second)
		resume()
		if err := f.Barrier(c.limit(time.Minute)); !errors.Is(err, follow.ErrGivenUp) || f.Status().Cluster.Epoch < 4 {
			t.Errorf("in epoch %d: %v, want ErrGivenUp", f.Status().Cluster.Epoch, err)
		}
	}, primetest.WithConfig(func(c *config.Cluster, n *config.Node) {
		c.Reset, n.Storage.Mode = config.ResetAutomatic, config.StorageEphemeral
	}))
}
