package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// signers are the replicas whose signatures a result has. Each has to be under that result.
func signers(t *testing.T, r client.Result) (all group.Set) {
	t.Helper()
	s := r.Signed
	content := clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index,
		Client: s.Client, Seq: r.Seq, Result: r.Value})
	for _, one := range s.Signatures {
		proof := clientwire.Proof{Count: one.Count, Index: one.Index, Sig: one.Signature}
		for _, sibling := range one.Path {
			proof.Path = append(proof.Path, sibling)
		}
		member, _ := s.Configuration.Replica(one.Replica)
		v := clientwire.Verifier{Cluster: s.Cluster, Replica: group.ID(one.Replica), Key: member.PublicKey}
		if !v.Verify(content, &proof) {
			t.Errorf("r%d has not signed %+v", one.Replica, r)
		}
		all = all.With(v.Replica)
	}
	return all
}

// TestSignaturesAreKept: a result has the signatures of the f+1 replicas that said it, and none of a liar's.
func TestSignaturesAreKept(t *testing.T) { vtime.Test(t, testSignaturesAreKept) }

func testSignaturesAreKept(t *testing.T) {
	c := newChanging(t)
	c.Replicas[0].OnReply = func(r *reply.Reply) bool { r.Result = []byte("a lie"); return true }
	cfg := client.FromCluster(c.first(), gatewaytest.Key("bob"))
	cfg.Retry = 50 * time.Millisecond
	if r, err := dial(t, cfg).Submit(context.Background(), nil); err != nil || r.Signed != nil {
		t.Errorf("unasked: %+v, %v", r, err)
	}
	cfg.Key, cfg.Receipts = gatewaytest.Key("alice"), true
	alice := dial(t, cfg)
	all(t, alice)
	var pending []*client.Pending
	for range 20 { // so that batches have more than one
		p, err := alice.SubmitAsync(context.Background(), []byte("x"))
		if err != nil {
			t.Fatal(err)
		}
		pending = append(pending, p)
	}
	for _, p := range pending {
		r, err := p.Result()
		if err != nil {
			t.Fatal(err)
		}
		if who := signers(t, r); who.Len() != 2 || who.Has(1) || len(r.Signed.Signatures) != 2 {
			t.Errorf("signed by %v", who)
		}
	}
}

// TestSignaturesOfTheirEpoch: a result of an epoch that the client does not know yet is counted with the keys of that.
func TestSignaturesOfTheirEpoch(t *testing.T) { vtime.Test(t, testSignaturesOfTheirEpoch) }

func testSignaturesOfTheirEpoch(t *testing.T) {
	c := newChanging(t)
	for _, r := range c.Replicas {
		r.OnReply = func(r *reply.Reply) bool { r.Epoch = 2; return true }
		r.Again(t, func(cfg *gateway.Config) { cfg.Epoch = 2 })
	}
	cfg := client.FromCluster(c.first(), gatewaytest.Key("alice"))
	cfg.Receipts, cfg.BackoffMax, cfg.Retry = true, 20*time.Millisecond, time.Hour
	alice := dial(t, cfg)
	all(t, alice)
	p, err := alice.SubmitAsync(context.Background(), []byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the update is executed", func() bool { return c.Executed() == 1 })
	changes := []*reconfig.Document{document(t, c.first(), config.Edits{Settings: []string{"limits.sessions=20000"}})}
	for _, m := range c.members {
		m.changes.Store(&changes)
	}
	r, err := p.Result()
	if err != nil || r.Signed.Configuration.Epoch != 2 || signers(t, r).Len() != 2 || c.Executed() != 1 {
		t.Errorf("%+v, %v", r, err)
	}
}
