package primetest_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"testing"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// public answers every caller alike.
type public struct{ app.Func }

func (public) Query([]byte) ([]byte, bool) { return []byte("everything"), true }

// mirror answers queries and updates with the caller's key.
type mirror struct{ public }

func (mirror) QueryFrom(key [32]byte, _ []byte) ([]byte, bool) { return key[:], true }

func newMirror(int, string) (app.Application, error) {
	return mirror{public{func(r app.Record) []byte { return r.Client[:] }}}, nil
}

func withMereClient(key ed25519.PrivateKey) primetest.Option {
	return primetest.WithConfig(func(c *config.Cluster, _ *config.Node) {
		c.AnyReader, c.Clients = false, [][32]byte{client.PublicKey(key)}
	})
}

func dialAs(t *testing.T, cluster config.Cluster, key ed25519.PrivateKey) *client.Client {
	t.Helper()
	return testcluster.Dial(t, client.FromCluster(cluster, key))
}

func TestQueryFromGetsTheSubmittingKey(t *testing.T) {
	vtime.Test(t, testQueryFromGetsTheSubmittingKey)
}

func testQueryFromGetsTheSubmittingKey(t *testing.T) {
	c := primetest.New(t, newMirror, primetest.WithReplicasSubmit())
	f, _ := c.Follower()
	seen := map[string]bool{}
	for name, conn := range map[string]api.Conn{"alice": c.Client().Conn(), "bob": c.Client().Conn(),
		"r1": c.Replica(1).Conn(), "r2": c.Replica(2).Conn(), "follower": f.Conn()} {
		result, submitted := conn.Submit(t.Context(), []byte("who"))
		answer, asked := conn.Query(t.Context(), []byte("who"))
		if err := errors.Join(submitted, asked); err != nil || !bytes.Equal(answer.Value, result.Value) {
			t.Errorf("%s submits as %x and queries as %x: %v", name, result.Value, answer.Value, err)
		}
		seen[string(answer.Value)] = true
	}
	if len(seen) != 5 {
		t.Errorf("five callers have %d keys", len(seen))
	}
}

func TestQueryFromAdmitsOnlyClients(t *testing.T) { vtime.Test(t, testQueryFromAdmitsOnlyClients) }

func testQueryFromAdmitsOnlyClients(t *testing.T) {
	key := client.NewKey()
	c := primetest.New(t, newMirror, withMereClient(key))
	conn, id := dialAs(t, c.Config(), key), client.PublicKey(key)
	if a, err := conn.Query(t.Context(), nil); err != nil || a.Ordered || !bytes.Equal(a.Value, id[:]) {
		t.Errorf("a client's query: %+v, %v", a, err)
	}
	f, err := follow.Open(t.Context(), follow.Config{Cluster: c.Config(), Key: key}, public{})
	if err == nil {
		_ = f.Close()
	}
	if !errors.Is(err, follow.ErrNotReader) {
		t.Errorf("a client as a follower: %v", err)
	}
	operator, _ := c.Operator()
	if _, err := operator.Checkpoint(t.Context(), key); err == nil {
		t.Error("a client may take a backup")
	}
	c.Reconfigure(config.Edits{RemoveClients: [][32]byte{id}})
	if a, err := conn.Query(t.Context(), nil); !errors.Is(err, client.ErrNotReader) {
		t.Errorf("a revoked client's query: %+v, %v", a, err)
	}
}

func TestQueryIsClosedToClients(t *testing.T) { vtime.Test(t, testQueryIsClosedToClients) }

func testQueryIsClosedToClients(t *testing.T) {
	key := client.NewKey()
	c := primetest.New(t, func(int, string) (public, error) { return public{}, nil }, withMereClient(key))
	if a, err := dialAs(t, c.Config(), key).Query(t.Context(), nil); !errors.Is(err, client.ErrNotReader) {
		t.Errorf("got %+v, %v", a, err)
	}
}
