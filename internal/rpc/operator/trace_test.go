package operator_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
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
		chain := operator.Trace(ctx, known, who, gatewaytest.Key("bob"))
		return len(chain) == 1 && chain[0].Digest() == d.Digest()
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
	if trace(nil, signed) {
		t.Error("operators whom nobody knows have changed the cluster")
	}
}

// TestTraceKeepsOperators: a key rotation whose operators were replaced is not followed, even before a reset.
func TestTraceKeepsOperators(t *testing.T) {
	t.Parallel()
	m := &member{}
	r := serve(t, m)
	was, alice := gatewaytest.Key("r1 once"), operators("alice")
	replicas, _ := config.Layout(group.MustNew(0, 0), config.BasePort, nil, "")
	replicas[0].PublicKey, replicas[0].ClientAddress = was.Public().(ed25519.PublicKey), r.Address
	known := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 1, Rules: config.NewestRules, Auth: config.AuthReplica,
		Verification: config.VerificationRule, Limits: config.DefaultLimits(), Replicas: replicas,
		Reset: config.ResetAutomatic}
	genuine, err := reconfig.NewRenewal(known, alice, 1, r.Key.Public().(ed25519.PublicKey),
		func(s []byte) ([]byte, error) { return ed25519.Sign(was, s), nil })
	if err != nil {
		t.Fatal(err)
	}
	change := genuine.Change
	change.Operators = operators("mallory") // needs no key
	altered, err := reconfig.NewDocument(change)
	if err != nil {
		t.Fatal(err)
	}
	roll, _ := reconfig.NewRoll(change.Next, alice)
	roll.Hear(reconfig.Notice{Resigned: []reconfig.Resignation{reconfig.Resign(r.Key, change.Next, 1)}})
	reset, ok := roll.Begins()
	if !ok {
		t.Fatal("no reset")
	}
	m.chain = []*reconfig.Document{altered, reset}
	chain := operator.Trace(t.Context(), known, &alice, gatewaytest.Key("bob"))
	if len(chain) > 0 && !bytes.Equal(chain[0].Change.Operators.Encode(), alice.Encode()) {
		t.Error("the chain names operators that no operator has appointed")
	}
}
