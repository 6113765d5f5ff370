package succession

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
)

const (
	root       = "/m" // in memory
	changeFile = root + "/change.json"
)

// counter is an application whose result is the number of updates so far.
type counter struct {
	app.Pages
	last atomic.Uint64 // result
}

func (a *counter) Deliver(batch []app.Record) (results [][]byte) {
	for _, r := range batch {
		count := make([]byte, 8)
		if _, _ = a.ReadAt(count, 0); r.Update() {
			binary.BigEndian.PutUint64(count, binary.BigEndian.Uint64(count)+1)
			_, _ = a.WriteAt(count, 0)
			a.last.Store(binary.BigEndian.Uint64(count))
		}
		results = append(results, count)
	}
	return results
}

type inMemory struct{ testing.TB }

func (inMemory) TempDir() string { return root }

// fixture is a primetest cluster in memory, with the steps of an operator that primetest does not offer.
type fixture[A app.Application] struct {
	*primetest.Cluster[A]
	t *testing.T
}

func newFixture[A app.Application](t *testing.T, newApp func(id int) (A, error),
	options ...primetest.Option) fixture[A] {
	t.Helper()
	return fixture[A]{primetest.New(inMemory{t}, func(id int, _ string) (A, error) { return newApp(id) }, options...), t}
}

// inVirtualTime runs a long test on a network and a disk in memory.
func inVirtualTime(t *testing.T, network vnet.Network, disk vfs.FS, test func(*testing.T)) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	defer vfs.Mount(root, disk)()
	vtime.TestOn(t, network, test)
}

// newLAN returns a network whose links take a millisecond.
func newLAN() *memnet.Network {
	network := vtime.NewNetwork()
	network.Latency = time.Millisecond
	return network
}

func (c fixture[A]) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

func (c fixture[A]) limit(d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(c.t.Context(), d)
	c.t.Cleanup(cancel)
	return ctx
}

// load returns the configuration that a replica has stored.
func (c fixture[A]) load(id int) config.Config {
	c.t.Helper()
	cfg, err := prime.LoadConfig(c.Dir(id))
	c.must(err)
	return cfg
}

// confirming is Operator for an operator who confirms every question.
func (c fixture[A]) confirming() (manage.Cluster, ed25519.PrivateKey) {
	manager, key := c.Operator()
	manager.Confirm = func(string, manage.Plan) error { return nil }
	return manager, key
}

type cluster struct{ fixture[*counter] }

func run(t *testing.T, test func(*testing.T, cluster), options ...primetest.Option) {
	runOn(t, newLAN(), test, options...)
}

func runOn(t *testing.T, network vnet.Network, test func(*testing.T, cluster), options ...primetest.Option) {
	inVirtualTime(t, network, memfs.New(root), func(t *testing.T) {
		test(t, cluster{newFixture(t, func(int) (*counter, error) { return new(counter), nil }, options...)})
	})
}

// add submits updates, and returns the last count.
func (c cluster) add(conn *client.Client, updates int) (last uint64) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for range updates {
		r, err := conn.Submit(ctx, []byte("add"))
		c.must(err)
		last = binary.BigEndian.Uint64(r.Value)
	}
	return last
}

// sign has the operator sign a change into changeFile.
func (c fixture[A]) sign(change manage.Change) (manage.Cluster, *reconfig.Document) {
	c.t.Helper()
	manager, key := c.confirming()
	change.Out = changeFile
	_, err := manager.Reconfigure(c.t.Context(), change, key)
	c.must(err)
	return manager, c.readChange()
}

func (c fixture[A]) readChange() *reconfig.Document {
	c.t.Helper()
	d, err := clusterdir.ReadChange(changeFile)
	c.must(err)
	return d
}

// claim makes a replica Byzantine. It changes only its own directory, and says that d has begun the next epoch.
func (c cluster) claim(id int, d *reconfig.Document) {
	c.t.Helper()
	c.Kill(id)
	chain, err := reconfig.OpenChain(c.Dir(id))
	c.must(err)
	c.must(chain.Begin(d))
	c.Restart(id)
}

func spareDir(id int) string { return fmt.Sprint(root, "/spare", id) }

// newSpare creates the keys of a new machine.
func (c fixture[A]) newSpare(id int) config.Replica { return testcluster.Keygen(c.t, spareDir(id), id) }

// joinSpare gives a new machine the files of a signed change.
func (c fixture[A]) joinSpare(id int, d *reconfig.Document) config.Config {
	c.t.Helper()
	return testcluster.Join(c.t, spareDir(id), d.Change.Next, c.load(min(id, len(c.IDs()))).Node, d.Change.Operators)
}

// open starts a replica that primetest does not track.
func (c fixture[A]) open(cfg config.Config, a app.Application) *prime.Replica {
	c.t.Helper()
	return testcluster.Open(c.t, cfg, func(cfg config.Config) (*prime.Replica, error) {
		return prime.Open(cfg, a, prime.WithoutControlSocket(), prime.WithLogger(slog.New(slog.DiscardHandler)))
	})
}

// startSpare starts a new machine from a signed change.
func (c cluster) startSpare(id int, d *reconfig.Document) *prime.Replica {
	c.t.Helper()
	return c.open(c.joinSpare(id, d), new(counter))
}

// wantFirstEpoch checks that replicas still run in epoch 1.
func (c cluster) wantFirstEpoch(ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		if r := c.Replica(id); r.Err() != nil || r.Status().Epoch != 1 {
			c.t.Fatalf("r%d has followed a change without enough witnesses; its error: %v", id, r.Err())
		}
	}
}

// waitCount waits until a replica has computed a result.
func (c cluster) waitCount(id int, want uint64) {
	c.t.Helper()
	c.Wait(fmt.Sprintf("r%d to count %d", id, want), func() bool { return c.App(id).last.Load() == want })
}

// wantCount checks that the state has a number of updates, by submitting one more.
func (c cluster) wantCount(conn *client.Client, want uint64) {
	c.t.Helper()
	if next := c.add(conn, 1); next != want+1 {
		c.t.Errorf("after %d updates, the next one has the count %d", want, next)
	}
}

// restartInto restarts ephemeral replicas at once, and waits until they run in an epoch. Like `prime run`, it restarts
// a replica whenever it stops for a reset. One round of restarts is not enough: if its peers stop before a replica has
// their resignations, it learns of the reset only after they have returned.
func (c cluster) restartInto(epoch uint32, ids ...int) {
	c.t.Helper()
	for _, id := range ids {
		c.Kill(id)
	}
	for _, id := range ids {
		c.Restart(id)
	}
	wait.For(c.t, func() (unmet error) {
		for _, id := range ids {
			if errors.Is(c.Replica(id).Err(), errkind.ErrReset) {
				c.Restart(id)
			}
			if s := c.Replica(id).Status(); s.Epoch != epoch || s.State != "running" {
				unmet = fmt.Errorf("r%d is %s in epoch %d, want running in epoch %d", id, s.State, s.Epoch, epoch)
			}
		}
		return unmet
	})
}
