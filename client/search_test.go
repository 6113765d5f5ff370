package client_test

import (
	"crypto/ed25519"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/quota"
)

// rosterKeeper is a replica that has rosters, and no documents.
type rosterKeeper struct {
	teller
	ledger  succession.Ledger
	joining bool
}

func (k *rosterKeeper) State() (s operator.State) {
	if !k.joining {
		s.Newest = 1
	}
	return s
}

func (k *rosterKeeper) Rosters() *succession.Ledger { return &k.ledger }

type meteredConn struct {
	*gateway.RequestConn
	sent *atomic.Int64
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.sent.Add(int64(len(b)))
	return c.RequestConn.Write(b)
}

// runEpoch restarts the ports with a configuration, and counts what each sends on operator connections.
func (c *changing) runEpoch(t *testing.T, current config.Cluster, k *rosterKeeper) []atomic.Int64 {
	sent := make([]atomic.Int64, len(c.Replicas))
	for i, r := range c.Replicas {
		server := operator.NewServer(current)
		r.Again(t, func(cfg *gateway.Config) {
			cfg.Epoch, cfg.AdmitReader = current.Epoch, anybody
			cfg.Operator = func(conn net.Conn) {
				s := conn.(*gateway.RequestConn)
				_ = server.Serve(meteredConn{s, &sent[i]}, k, quota.Party{}, s.Gone)
			}
		})
	}
	return sent
}

// afterRotations returns a first configuration, and the rosters of rotations in turn that lead to the ports' keys.
func (c *changing) afterRotations(count int) (config.Cluster, *rosterKeeper) {
	first, k := c.first(), new(rosterKeeper)
	keys := make([]ed25519.PrivateKey, len(c.Replicas))
	for i := range keys {
		keys[i] = gatewaytest.Key(fmt.Sprint("first ", i))
		first.Replicas[i].PublicKey = keys[i].Public().(ed25519.PublicKey)
	}
	previous := succession.RosterOf(&first)
	for done := range count {
		i, next := done%len(keys), previous
		if keys[i] = gatewaytest.Key(fmt.Sprint(done)); done >= count-len(keys) {
			keys[i] = c.Replicas[i].Key
		}
		next.Epoch, next.Kind, next.Keys = previous.Epoch+1, succession.Rotation, slices.Clone(previous.Keys)
		next.Keys[i] = keys[i].Public().(ed25519.PublicKey)
		k.ledger.Enter(previous, next, keys...)
		previous = next
	}
	return first, k
}

//make:test-long
func TestReadOnlyFileAfter1500Rotations(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const roundTrip, rotations = 100 * time.Millisecond, 1500
	network := vtime.NewNetwork()
	network.Latency = roundTrip / 2
	vtime.TestOn(t, network, func(t *testing.T) {
		c, key := newChanging(t), gatewaytest.Key("alice")
		first, keeper := c.afterRotations(rotations)
		current := c.first()
		current.Epoch, current.AnyClient, current.Clients = 1+rotations, false, [][32]byte{client.PublicKey(key)}
		for i := 1; i < 10_000; i++ {
			current.Clients = append(current.Clients, [32]byte{byte(i >> 8), byte(i)})
		}
		sent, cfg, began := c.runEpoch(t, current, keeper), client.FromCluster(first, key), time.Now()
		cfg.ClusterFile = filepath.Join(os.DevNull, config.ClusterFile) // not even root can write it
		alice := dial(t, cfg)
		_, err := alice.Query(t.Context(), nil)
		if t.Log("round trips:", float64(time.Since(began))/float64(roundTrip)); err != nil ||
			time.Since(began) > 12*roundTrip {
			t.Errorf("the first answer took %v: %v", time.Since(began), err)
		}
		if _, err = alice.Submit(t.Context(), nil); err != nil {
			t.Error(err)
		}
		alice.Close()
		for i := range sent {
			if t.Log("bytes:", sent[i].Load()); sent[i].Load() > 600_000 {
				t.Errorf("r%d has sent %d bytes", i+1, sent[i].Load())
			}
		}
		cfg.ClusterFile = filepath.Join(t.TempDir(), config.ClusterFile)
		dial(t, cfg).Close()
		if saved, err := config.LoadCluster(cfg.ClusterFile); err != nil || saved.Digest() != current.Digest() {
			t.Errorf("a writable file has %d clients: %v", len(saved.Clients), err)
		}
	})
}

func TestClientFollowsIntoLaterRules(t *testing.T) { vtime.Test(t, testClientFollowsIntoLaterRules) }

func testClientFollowsIntoLaterRules(t *testing.T) {
	c, key := newChanging(t), gatewaytest.Key("alice")
	_, keyFile := pemFiles(t, key)
	cfg, later := client.FromCluster(c.first(), key), c.first()
	cfg.ClusterFile = filepath.Join(t.TempDir(), config.ClusterFile)
	for range 2 {
		later.Epoch, later.Rules = later.Epoch+1, later.Rules+1
		c.runEpoch(t, later, new(rosterKeeper))
		alice := dial(t, cfg)
		_, err := alice.Query(t.Context(), nil)
		if alice.Close(); err != nil {
			t.Fatal(err)
		}
		if cfg, err = client.Load(cfg.ClusterFile, keyFile); err != nil || cfg.Epoch != later.Epoch {
			t.Fatalf("the file has epoch %d, want %d: %v", cfg.Epoch, later.Epoch, err)
		}
	}
}

// After a change, more clients search at once than the port has places for unknown keys.
func TestSearchesDoNotEvictEachOther(t *testing.T) { vtime.Test(t, testSearchesDoNotEvictEachOther) }

func testSearchesDoNotEvictEachOther(t *testing.T) {
	c := newChanging(t)
	alice, _ := c.follower(t)
	all(t, alice)
	var conns []succession.Conn
	for range 70 {
		conn, err := operator.Dialer{Key: gatewaytest.Key("alice")}.Dial(t.Context(), c.Replicas[0].Address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	if _, err := conns[0].Current(t.Context(), 1); err != nil {
		t.Errorf("the first connection was closed: %v", err)
	}
}

// A new replica's cluster.toml may be from an abandoned change.
func TestJoiningReplicasConfirmNothing(t *testing.T) {
	vtime.Test(t, testJoiningReplicasConfirmNothing)
}

func testJoiningReplicasConfirmNothing(t *testing.T) {
	c := newChanging(t)
	abandoned := c.first()
	abandoned.Epoch++
	c.runEpoch(t, abandoned, &rosterKeeper{joining: true})
	if found, _ := (succession.Search{Dialer: operator.Dialer{}, Anchor: c.first()}).Next(t.Context()); found != nil {
		t.Error("the search has accepted an epoch that no replica has entered")
	}
}
