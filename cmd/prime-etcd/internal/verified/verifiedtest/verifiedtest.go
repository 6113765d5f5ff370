// Package verifiedtest runs a cluster and its fronts' copies in the process of a test.
package verifiedtest

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
)

const replicas = 4

// TB is what is needed of a test. The examples of etcd's client have no testing.TB.
type TB interface {
	Helper()
	Fatal(...any)
	Cleanup(func())
	TempDir() string
}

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
	c := config.Cluster{Name: "test", F: 1, Auth: config.AuthClient, NoReplicaUpdates: true,
		Limits: config.DefaultLimits(), ApplicationVersion: store.NewestVersion}
	var keys []ed25519.PrivateKey
	for range fronts {
		public, key, err := ed25519.GenerateKey(nil)
		must(t, err)
		keys, c.Clients = append(keys, key), append(c.Clients, [32]byte(public))
	}
	c.Readers = c.Clients
	var listeners [replicas][2]net.Listener
	for i := range listeners {
		listeners[i] = [2]net.Listener{Listen(t), forClients()}
		c.Replicas = append(c.Replicas, config.Replica{ID: i + 1, PeerAddress: listeners[i][0].Addr().String(),
			ClientAddress: listeners[i][1].Addr().String()})
	}
	dir, node := filepath.Join(t.TempDir(), "cluster"), prime.LocalConfig()
	node.Storage.Mode = config.StorageEphemeral
	node.Admin.Listen = config.AdminOff // its usual port may be one of those that were chosen
	c, err := config.Create(dir, c, node)
	must(t, err)
	for i, l := range listeners {
		cfg, err := prime.LoadConfig(filepath.Join(dir, fmt.Sprintf("r%d", i+1)))
		must(t, err)
		s, err := store.Open(store.Options{Dir: filepath.Join(cfg.Dir, "store"), Cluster: c.ID})
		must(t, err)
		r, err := prime.Open(cfg, s, append(options, prime.WithListeners(l[0], l[1]), prime.WithoutControlSocket())...)
		must(t, err)
		t.Cleanup(func() { _, _ = r.CloseNow(), s.Close() }) // work that is left does not matter
	}
	var configs []follow.Config
	for _, key := range keys {
		configs = append(configs, follow.Config{Cluster: c, Key: key, Dir: dir})
	}
	return configs
}
