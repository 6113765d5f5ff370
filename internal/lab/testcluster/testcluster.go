// Package testcluster runs a cluster inside a test's process, in real time or in the virtual time of package vtime.
//
// The caller supplies the function that opens a replica, so that the tests of the server's own packages can use this
// package too:
//
//	c := testcluster.New(t, testcluster.Options{F: 1})
//	replicas := testcluster.Start(c, func(cfg config.Config) (*prime.Replica, error) { return prime.Open(cfg, echo) })
//
// A cluster has the settings of prime init, unless the test names others. This command counts the clusters of a suite
// by configuration:
//
//	PRIME_COUNT_CLUSTERS=1 go test -v ./test/cluster | grep '^cluster config' | sort | uniq -c
package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/internal/sys/vnet"
)

// TB is the part of testing.TB that this package needs. The examples of etcd's client have no testing.TB.
type TB interface {
	wait.T
	Cleanup(func())
	TempDir() string
}

// Options describes a cluster. The zero value is a single replica.
type Options struct {
	F, K int
	// Dir is the directory to create. The default is in the test's temporary directory.
	Dir string
	// Configure, if set, edits the settings before they are written. The replicas already have their IDs and addresses.
	// The defaults are config.DefaultLimits, config.Local and config.Cluster.Secure.
	Configure func(*config.Cluster, *config.Node)
	// Clients is how many keys from [Key] the cluster lists, unless Configure admits clients; 0 is [DefaultClients].
	Clients int
	// Deal is required for proof = "bls". It sets each replica's public key share, and returns the secret shares.
	Deal func(*config.Cluster) ([][]byte, error)
}

// Cluster is the directories, keys and addresses of a cluster. Replica IDs run from 1 to n.
type Cluster struct {
	Group  group.Group
	Dir    string         // contains cluster.toml and the replicas' data directories
	Config config.Cluster // of the first epoch
	Node   config.Node    // the settings of every replica, without an ID

	tb      TB
	clients atomic.Int32 // keys that ClientKey has returned
}

// New creates a cluster. It starts no replica, and leaves no socket open.
func New(tb TB, o Options) *Cluster {
	tb.Helper()
	c, err := Create(tb, o)
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot create the cluster: %v", err))
	}
	return c
}

// Create is [New] for a caller that reports errors itself. A caller that only needs the files in o.Dir may pass nil.
func Create(tb TB, o Options) (*Cluster, error) {
	size, err := group.New(o.F, o.K)
	if err != nil {
		return nil, err
	}
	c := &Cluster{tb: tb, Group: size, Dir: o.Dir, Node: config.Local(), Config: config.Cluster{
		Name: "test", F: o.F, K: o.K, Limits: config.DefaultLimits(),
	}}
	c.Config.Secure()
	if c.Dir == "" {
		c.Dir = filepath.Join(tb.TempDir(), "cluster")
	}
	for id := 1; id <= size.N(); id++ {
		r, err := Addresses(id)
		if err != nil {
			return nil, err
		}
		c.Config.Replicas = append(c.Config.Replicas, r)
	}
	if o.Configure != nil {
		o.Configure(&c.Config, &c.Node)
	}
	admit(&c.Config, cmp.Or(o.Clients, DefaultClients))
	var secrets [][]byte
	if c.Config.Proof == config.ProofBLS && o.Deal != nil {
		if secrets, err = o.Deal(&c.Config); err != nil {
			return nil, err
		}
	}
	if c.Config, err = config.CreateWith(c.Dir, c.Config, c.Node, secrets); err != nil {
		return nil, err
	}
	if os.Getenv("PRIME_COUNT_CLUSTERS") != "" {
		fmt.Println("cluster config:", describe(c.Config, c.Node))
	}
	return c, nil
}

// describe returns "default" for the settings of prime init, and otherwise the first important difference.
func describe(c config.Cluster, node config.Node) string {
	switch {
	case c.Rules != config.NewestRules:
		return "older rules"
	case node.Storage.Mode != config.Local().Storage.Mode:
		return string(node.Storage.Mode)
	case c.Auth != config.AuthClient:
		return "unsigned updates"
	case c.AnyClient:
		return "any client"
	case !c.IsSecure():
		return "replicas submit"
	}
	return "default"
}

// Addresses returns a replica without a key, with two loopback ports that stay reserved while it is down.
func Addresses(id int) (config.Replica, error) {
	port, err := ports.Reserve(2)
	at := func(port int) string { return fmt.Sprint("127.0.0.1:", port) }
	return config.Replica{ID: id, PeerAddress: at(port), ClientAddress: at(port + 1)}, err
}

// Listen opens a reserved port. It waits while the port is in use, because a child process that another test is
// starting can hold the previous socket briefly.
func Listen(ctx context.Context, address string) (l net.Listener, err error) {
	_ = wait.Poll(ctx, func() error { // err is the last attempt's
		if l, err = vnet.Listen("tcp", address); errors.Is(err, syscall.EADDRINUSE) {
			return err
		}
		return nil
	})
	return l, err
}

// Listeners opens both ports of a replica until the test ends. Without this call, the replica opens them itself.
func (c *Cluster) Listeners(id int) (peers, clients net.Listener) {
	c.tb.Helper()
	r := c.Config.Replicas[id-1]
	return c.listen(r.PeerAddress), c.listen(r.ClientAddress)
}

func (c *Cluster) listen(address string) net.Listener {
	c.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	l, err := Listen(ctx, address)
	if err != nil {
		c.tb.Fatal(err)
	}
	c.tb.Cleanup(func() { _ = l.Close() }) // a replica may have closed it
	return l
}

// ReplicaDir returns the data directory of a replica.
func (c *Cluster) ReplicaDir(id int) string { return filepath.Join(c.Dir, fmt.Sprint("r", id)) }

// Load reads the current configuration of a replica from its data directory.
func (c *Cluster) Load(id int) config.Config {
	c.tb.Helper()
	cfg, err := config.Load(c.ReplicaDir(id))
	if err != nil {
		c.tb.Fatal(err)
	}
	return cfg
}

// Replica is an open replica, such as a prime.Replica.
type Replica interface {
	// Ready waits until the replica has completed its start, and is connected to a quorum.
	Ready(context.Context) error
	// CloseNow stops the replica. It may be called more than once.
	CloseNow() error
	// Done is closed when the replica has stopped.
	Done() <-chan struct{}
}

// Start opens all replicas with [Open], and returns them when all run. cfg.Node.ID is the ID of the replica to open.
func Start[R Replica](c *Cluster, open func(cfg config.Config) (R, error)) []R {
	c.tb.Helper()
	all := make([]R, c.Group.N())
	for i := range all {
		all[i] = Open(c.tb, c.Load(i+1), open)
	}
	WaitRunning(c.tb, all...)
	return all
}

// Open starts or restarts one replica, and closes it when the test ends. It does not wait until the replica runs.
func Open[R Replica](tb TB, cfg config.Config, open func(config.Config) (R, error)) R {
	tb.Helper()
	r, err := open(cfg)
	if err != nil {
		tb.Fatal(fmt.Sprintf("cannot open r%d: %v", cfg.Node.ID, err))
	}
	tb.Cleanup(func() { _ = r.CloseNow() }) // a test that cares about the error closes the replica itself
	addHomeClient(tb, r, cfg)
	return r
}

// WaitRunning waits until all given replicas run. A successful update does not show that: it needs only a quorum, and a
// replica that is still checking for lost state may never finish if the test then stops one of its peers.
func WaitRunning[R Replica](tb TB, replicas ...R) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), wait.Timeout)
	defer cancel()
	for i, r := range replicas {
		if err := r.Ready(ctx); err != nil {
			tb.Fatal(fmt.Sprintf("replica %d of %d does not run: %v", i+1, len(replicas), err))
		}
	}
}
