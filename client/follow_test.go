package client_test

import (
	"context"
	"crypto/ed25519"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// teller is a replica that clients ask for changes of the cluster.
type teller struct {
	operator.Member
	changes atomic.Pointer[[]*reconfig.Document]
	asked   atomic.Int64
}

func (m *teller) Chain(after uint32) []*reconfig.Document {
	m.asked.Add(1)
	if all := m.changes.Load(); all != nil {
		return slices.DeleteFunc(slices.Clone(*all), func(d *reconfig.Document) bool { return d.Change.Epoch <= after })
	}
	return nil
}

// changing is the ports of a cluster that operators change.
type changing struct {
	*gatewaytest.Cluster
	members []*teller
}

func newChanging(t *testing.T) *changing {
	c := &changing{}
	c.Cluster = gatewaytest.New(t, four(), func(_ group.ID, cfg *gateway.Config) {
		m := &teller{}
		c.members = append(c.members, m)
		cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, m) }
	})
	return c
}

// first is the configuration of epoch 1.
func (c *changing) first() config.Cluster {
	first := config.Cluster{Name: "test", ID: c.ID, Epoch: 1, Rules: config.NewestRules, F: 1, Auth: config.AuthReplica,
		Verification: config.VerificationRule, AnyClient: true, Limits: config.DefaultLimits()}
	for i, r := range c.Replicas {
		at := config.Addresses(i+1, config.BasePort, config.Host{Host: "127.0.0.1"})
		at.ClientAddress, at.PublicKey = r.Address, r.Key.Public().(ed25519.PublicKey)
		first.Replicas = append(first.Replicas, at)
	}
	return first
}

// document is a change to a configuration.
func document(t *testing.T, before config.Cluster, edits config.Edits) *reconfig.Document {
	t.Helper()
	next, err := before.Edit(edits)
	if err != nil {
		t.Fatal(err)
	}
	next.Epoch++
	d, err := reconfig.NewDocument(reconfig.Change{
		Cluster: next.ID, Epoch: next.Epoch, Before: before.Digest(), Next: next, Until: time.Now().Add(time.Hour),
		Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{next.Replicas[0].PublicKey}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// follower is a client that knows epoch 1.
func (c *changing) follower(t *testing.T) (*client.Client, chan config.Cluster) {
	t.Helper()
	heard := make(chan config.Cluster, 10)
	cfg := client.FromCluster(c.first(), gatewaytest.Key("alice"))
	cfg.BackoffMin, cfg.BackoffMax, cfg.Retry = 5*time.Millisecond, 20*time.Millisecond, 50*time.Millisecond
	cfg.OnChange = func(next config.Cluster) { heard <- next }
	return dial(t, cfg), heard
}

// TestUpdateGoesAlong: an update without a result is handed in again in the next epoch, also if clients sign there and
// did not before.
func TestUpdateGoesAlong(t *testing.T) { vtime.Test(t, testUpdateGoesAlong) }

func testUpdateGoesAlong(t *testing.T) {
	c := newChanging(t)
	var runs atomic.Bool // the next epoch
	for _, r := range c.Replicas {
		r.OnSubmit = func(u wire.Update) error {
			if !runs.Load() {
				return gatewaytest.ErrSwallow
			}
			return nil
		}
	}
	alice, heard := c.follower(t)
	all(t, alice)
	p, err := alice.SubmitAsync(context.Background(), []byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	runs.Store(true)
	changes := []*reconfig.Document{document(t, c.first(), config.Edits{Settings: []string{"auth=client"}})}
	for i, r := range c.Replicas {
		c.members[i].changes.Store(&changes)
		r.Again(t, func(cfg *gateway.Config) { cfg.Epoch, cfg.SignedUpdates = 2, true })
	}
	if r, err := p.Result(); err != nil || string(r.Value) != "ok:x" {
		t.Errorf("%q, %v; %+v", r.Value, err, alice.Replicas())
	}
	if next := <-heard; next.Epoch != 2 || next.Auth != config.AuthClient {
		t.Errorf("the program hears of %+v", next)
	}
}

// TestLiarsDoNotLeadClients: f replicas that speak of another epoch are not even asked, and what they say of a change
// does not count.
func TestLiarsDoNotLeadClients(t *testing.T) { vtime.Test(t, testLiarsDoNotLeadClients) }

func testLiarsDoNotLeadClients(t *testing.T) {
	c := newChanging(t)
	alice, heard := c.follower(t)
	first, liar := c.first(), c.members[3]
	lie := []*reconfig.Document{document(t, first, config.Edits{Settings: []string{"r1.clients=127.0.0.1:9"}})}
	liar.changes.Store(&lie)
	c.Replicas[3].Again(t, func(cfg *gateway.Config) { cfg.Epoch = 2 })
	all(t, alice)
	for range 20 {
		if _, err := alice.Submit(context.Background(), []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if liar.asked.Load() > 0 {
		t.Error("the liar was asked how the cluster has changed")
	}
	truth := []*reconfig.Document{document(t, first, config.Edits{Settings: []string{"limits.sessions=20000"}})}
	truth = append(truth, document(t, truth[0].Change.Next, config.Edits{Settings: []string{"limits.sessions=30000"}}))
	for i, r := range c.Replicas[:3] {
		c.members[i].changes.Store(&truth)
		r.Again(t, func(cfg *gateway.Config) { cfg.Epoch = 3 })
	}
	for _, want := range truth {
		if next := <-heard; next.Digest() != want.Change.Next.Digest() {
			t.Errorf("the client follows to %+v, want %+v", next, want.Change.Next)
		}
	}
	if _, err := alice.Submit(context.Background(), []byte("x")); err != nil {
		t.Error(err)
	}
}
