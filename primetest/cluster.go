package primetest

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// Cluster is a running test cluster whose applications have type A. Replica IDs run from 1 to n.
type Cluster[A app.Application] struct {
	t        testing.TB
	newApp   func(id int, dir string) (A, error)
	settings settings
	root     string // holds all directories of the cluster
	operator ed25519.PrivateKey
	log      logBuffer
	network  network

	members atomic.Pointer[[]*member] // by ID; replaced as a whole
	all     []*member                 // also those that were removed, or are about to be added
	config  config.Cluster            // the newest one seen
	reached uint64                    // highest ordinal that a correct replica had when it was killed
	clients int                       // clients and followers so far

	followers []*follower
}

// New starts a cluster, and returns when all replicas run and are connected to each other.
//
// It calls newApp each time a replica starts, with the replica's ID and a directory for the application's own files.
// The directory exists, and survives restarts. If newApp returns an error, the test fails. An application that is an
// [io.Closer] is closed after its replica has stopped, and so is the database of one that [app.Durable] has returned.
// For a follower, id is 0.
func New[A app.Application](t testing.TB, newApp func(id int, dir string) (A, error), options ...Option) *Cluster[A] {
	t.Helper()
	c := &Cluster[A]{t: t, newApp: newApp, settings: newSettings(options), root: t.TempDir()}
	c.members.Store(new([]*member))
	t.Cleanup(vfs.UseSmallSegments(c.root))
	t.Cleanup(c.cleanup)
	created, err := testcluster.Create(t, testcluster.Options{
		F: c.settings.cluster.F, K: c.settings.cluster.K, Dir: c.clusterDir(), Configure: c.settings.configure,
	})
	c.check(err, "create the cluster")
	c.config, c.operator = created.Config, c.newKey()
	created.InstallOperator(c.operator)
	for _, r := range c.config.Replicas {
		c.addMember(r, created.ReplicaDir(r.ID))
	}
	members := c.listed(c.config)
	c.members.Store(&members)
	for i, m := range members {
		c.start(m, i+1)
	}
	c.Wait("all replicas to start and connect", func() bool {
		return c.allHealthy(func(s *prime.Status) bool { return isRunning(s) && s.Connected == len(members) })
	})
	return c
}

// IDs returns the IDs of all replicas, including those that are down.
func (c *Cluster[A]) IDs() []int {
	ids := make([]int, len(*c.members.Load()))
	for i := range ids {
		ids[i] = i + 1
	}
	return ids
}

// Replica returns a replica. Each restart creates a new one; while the replica is down, the result is the stopped one.
// Use [Cluster.Kill] instead of closing it.
func (c *Cluster[A]) Replica(id int) *prime.Replica {
	c.t.Helper()
	return c.member(id).run.Load().replica
}

// App returns the application of a replica. Each restart creates a new one; while the replica is down, the result is
// the closed one. The replica calls Deliver from its own goroutine, so the application must lock state that tests read.
func (c *Cluster[A]) App(id int) A {
	c.t.Helper()
	return c.member(id).run.Load().app.(A)
}

// Dir returns the data directory of a replica, as [prime.LoadConfig] takes it. The application's directory is separate.
func (c *Cluster[A]) Dir(id int) string {
	c.t.Helper()
	return c.member(id).dir
}

// Config returns the configuration of the newest epoch that a replica has entered. Use it to verify receipts, or with
// [Cluster.ClientKey] and [client.FromCluster] for a client that needs its own settings.
func (c *Cluster[A]) Config() config.Cluster {
	c.t.Helper()
	for _, m := range *c.members.Load() {
		if m.run.Load().replica.Status().Epoch > c.config.Epoch {
			cfg, err := prime.LoadConfig(m.dir)
			c.check(err, "read the configuration")
			c.config = cfg.Cluster
		}
	}
	return c.config
}

// Client returns a new connected client with a key from [Cluster.ClientKey]. It may submit and query, and its results
// can be turned into receipts. It is closed when the test ends.
func (c *Cluster[A]) Client() *client.Client {
	c.t.Helper()
	return c.dial(c.ClientKey())
}

func (c *Cluster[A]) dial(key ed25519.PrivateKey) *client.Client {
	c.t.Helper()
	cfg := client.FromCluster(c.Config(), key)
	c.clients++
	cfg.Receipts, cfg.Timeout, cfg.Log = true, c.settings.timeout, c.log.logger(fmt.Sprint("client", c.clients))
	ctx, cancel := c.context()
	defer cancel()
	conn, err := client.Dial(ctx, cfg)
	c.check(err, "connect a client")
	c.t.Cleanup(func() { _ = conn.Close() }) // the test may have closed it
	return conn
}

// Operator returns the cluster for the operations of package manage, and the key of its only operator. Call it again
// after a reconfiguration. The test cluster does not track replicas that are added or removed in this way.
func (c *Cluster[A]) Operator() (manage.Cluster, ed25519.PrivateKey) {
	c.t.Helper()
	return c.manager(), slices.Clone(c.operator)
}

// ClientKey returns a new key that may submit and read. The first 128 keys are listed as clients from the start. A
// further key, or any key in a cluster that lists its readers, is admitted by a reconfiguration, which needs a quorum.
func (c *Cluster[A]) ClientKey() ed25519.PrivateKey {
	c.t.Helper()
	key, cfg := c.newKey(), c.Config()
	if listed := c.settings.keys; len(listed) > 0 {
		key, c.settings.keys = listed[0], listed[1:]
	}
	public := [][32]byte{client.PublicKey(key)}
	var edits config.Edits
	if !cfg.AnyClient && !slices.Contains(cfg.Clients, public[0]) {
		edits.AddClients = public
	}
	if !cfg.AnyReader && cfg.Rules >= config.ReaderRules {
		edits.AddReaders = public
	}
	if edits.AddClients != nil || edits.AddReaders != nil {
		c.reconfigure(edits)
	}
	return key
}

func (c *Cluster[A]) newKey() ed25519.PrivateKey {
	c.t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	c.check(err, "generate a key")
	return key
}

func (c *Cluster[A]) clusterDir() string { return filepath.Join(c.root, "cluster") }

func (c *Cluster[A]) openApp(id int, dir string) A {
	c.t.Helper()
	c.check(vfs.MkdirAll(dir, 0o700), "create the application's directory")
	a, err := c.newApp(id, dir)
	c.check(err, fmt.Sprintf("create the application with ID %d", id))
	return a
}

func (c *Cluster[A]) closeApp(owner string, a app.Application) {
	c.t.Helper()
	closer, ok := a.(io.Closer)
	if !ok {
		closer, ok = app.DatabaseOf(a).(io.Closer)
	}
	if ok {
		if err := closer.Close(); err != nil {
			c.t.Errorf("primetest: cannot close the application of %s: %v", owner, err)
		}
	}
}

// context limits one operation. Unlike the test's context, it also works in cleanup functions.
func (c *Cluster[A]) context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), c.settings.timeout)
}

// check fails the test if an action has failed.
func (c *Cluster[A]) check(err error, action string) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("primetest: cannot %s: %v\n%s", action, err, c)
	}
}

// cleanup stops all replicas, and shows the log of a failed test.
func (c *Cluster[A]) cleanup() {
	c.t.Helper()
	if err := cmp.Or(c.unexpectedStop(), c.openDispute()); err != nil && !c.t.Failed() {
		c.t.Errorf("primetest: %v", err)
	}
	if c.t.Failed() {
		c.t.Logf("primetest: state at the end of the test:\n%s", c)
	}
	log := c.log.String() // without the noise of the shutdown
	for _, m := range c.all {
		c.kill(m)
	}
	if c.t.Failed() {
		c.t.Logf("primetest: log of the cluster:\n%s", log)
	}
}
