package operator_test

import (
	"context"
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
)

// TestTrace: whoever knows none of the replicas' keys any more finds the running epoch by changes that prove
// themselves, if those run it who have the keys of the last one.
func TestTrace(t *testing.T) {
	t.Parallel()
	m := &member{}
	r := serve(t, m)
	was, now := gatewaytest.Key("r1 once"), r.Key.Public().(ed25519.PublicKey)
	alice := operators("alice")
	replicas, err := config.Layout(group.MustNew(0, 0), config.BasePort, nil, "")
	if err != nil {
		t.Fatal(err)
	}
	replicas[0].PublicKey, replicas[0].ClientAddress = was.Public().(ed25519.PublicKey), r.Address
	known := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: config.NewestRules, Auth: config.AuthReplica,
		Verification: config.VerificationRule, Limits: config.DefaultLimits(), Replicas: replicas}
	renewal := func(by, to ed25519.PrivateKey) *reconfig.Document {
		t.Helper()
		d, err := reconfig.NewRenewal(known, alice, 1, to.Public().(ed25519.PublicKey),
			func(statement []byte) ([]byte, error) { return ed25519.Sign(by, statement), nil })
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	trace := func(who *reconfig.Operators, d *reconfig.Document) bool {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		m.chain = []*reconfig.Document{d}
		found, err := succession.Search{Dialer: operator.Dialer{}, Anchor: known, Operators: who}.Next(ctx)
		return err == nil && found.Cluster.Digest() == d.Change.Next.Digest()
	}
	right := renewal(was, r.Key)
	if !right.Change.Next.Replicas[0].PublicKey.Equal(now) || !trace(nil, right) || !trace(&alice, right) {
		t.Error("a renewal is not followed")
	}
	mallory := gatewaytest.Key("mallory")
	if trace(nil, renewal(mallory, r.Key)) {
		t.Error("a stranger has renewed the replica")
	}
	if trace(nil, renewal(was, mallory)) {
		t.Error("nobody has the key that the change gives the replica")
	}
	known.Replicas[0].PublicKey = now
	next := known
	next.Epoch, next.Limits.Sessions = 2, next.Limits.Sessions+1
	signed, err := reconfig.NewDocument(reconfig.Change{Cluster: known.ID, Epoch: 2, Before: known.Digest(), Next: next,
		Until: time.Unix(1e9, 0), Operators: alice})
	if err != nil {
		t.Fatal(err)
	}
	signed.Sign(gatewaytest.Key("alice"))
	if !trace(&alice, signed) {
		t.Error("a change of the operators is not followed")
	}
}
