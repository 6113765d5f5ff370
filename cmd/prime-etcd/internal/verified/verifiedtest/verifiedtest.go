// Package verifiedtest runs a cluster and its fronts' copies in the process of a test.
package verifiedtest

import (
	"context"
	"crypto/ed25519"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/testcluster"
)

const replicas = 4

// TB is the part of testing.TB that this package needs.
type TB = testcluster.TB

func must(t TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Listen opens a port on loopback.
func Listen(t TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	return l
}

// Start starts four replicas on loopback and a copy for each front, and returns when these have caught up. All end with
// the test.
func Start(t testing.TB, fronts int) []*verified.Store {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var copies []*verified.Store
	for _, cfg := range Replicas(t, fronts, func() net.Listener { return Listen(t) }) {
		s, err := verified.Start(cfg)
		must(t, err)
		t.Cleanup(func() { must(t, s.Close()) })
		must(t, s.Barrier(ctx))
		copies = append(copies, s)
	}
	return copies
}

// Replicas starts four replicas, which end with the test, and returns what each front's copy can be started with.
// forClients makes their ports for clients, r1's first.
func Replicas(t TB, fronts int, forClients func() net.Listener, options ...prime.Option) []follow.Config {
	t.Helper()
	var keys []ed25519.PrivateKey
	var listeners [replicas][2]net.Listener
	c := testcluster.New(t, testcluster.Options{F: 1, Configure: func(c *config.Cluster, node *config.Node) {
		c.Auth, c.AnyClient, c.NoReplicaUpdates = config.AuthClient, false, true
		c.ApplicationVersion = store.NewestVersion
		for range fronts {
			public, key, err := ed25519.GenerateKey(nil)
			must(t, err)
			keys, c.Clients = append(keys, key), append(c.Clients, [32]byte(public))
		}
		c.Readers = c.Clients
		for i := range listeners {
			peers, clients := Listen(t), forClients()
			listeners[i] = [2]net.Listener{peers, clients}
			c.Replicas[i].PeerAddress, c.Replicas[i].ClientAddress = peers.Addr().String(), clients.Addr().String()
		}
		node.Storage.Mode = config.StorageEphemeral
		node.Admin.Listen = config.AdminOff // its usual port may be one of those that were chosen
	}})
	testcluster.Start(c, func(cfg config.Config) (*prime.Replica, error) {
		s, err := store.Open(store.Options{Dir: filepath.Join(cfg.Dir, "store"), Cluster: c.Config.ID})
		must(t, err)
		t.Cleanup(func() { _ = s.Close() }) // work that is left does not matter
		l := listeners[cfg.Node.ID-1]
		return prime.Open(cfg, s, append(options, prime.WithListeners(l[0], l[1]), prime.WithoutControlSocket())...)
	})
	var configs []follow.Config
	for _, key := range keys {
		configs = append(configs, follow.Config{Cluster: c.Config, Key: key, Dir: c.Dir})
	}
	return configs
}
