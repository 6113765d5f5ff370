package reader

import (
	"crypto/ed25519"
	"net"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
)

// constant answers every query with its payload.
type constant struct{ app.Func }

func (constant) Query(payload []byte) ([]byte, bool) { return payload, true }

// TestQueryAfterItsBarrierIsVoid: a query is not answered from a state that was replaced, or in an epoch that began,
// after its barrier did.
func TestQueryAfterItsBarrierIsVoid(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0") // the only replica's client port
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	public, key, _ := ed25519.GenerateKey(nil)
	cluster := config.Cluster{Name: "test", ID: [32]byte{1}, Epoch: 2, Rules: config.NewestRules, Auth: config.AuthReplica,
		Verification: config.VerificationRule, Proof: config.ProofList, Limits: config.DefaultLimits(), AnyClient: true,
		Replicas: []config.Replica{
			{ID: 1, PublicKey: public, PeerAddress: "127.0.0.1:1", ClientAddress: silent.Addr().String()}}}
	f, err := Follow(FollowerOptions{Options: Options{Cluster: cluster, Key: key}, App: constant{}, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want := func(when string, since lineage, outcome delivery.Outcome) {
		t.Helper()
		a, err := f.hand(t.Context(), query{payload: []byte("q"), since: since, answer: make(chan delivery.Answer, 1)})
		if err != nil || a.Outcome != outcome {
			t.Errorf("%s: %+v, %v; want outcome %d", when, a, err, outcome)
		}
	}
	before, _ := f.current()
	want("without a change", before, delivery.Answered)
	want("after an epoch change", lineage{epoch: 1}, delivery.NotYet)
	f.restarted.Store(true)
	want("when the application has lost its state", before, delivery.NotYet)
	after := before
	for ; after == before; after, _ = f.current() { // each query makes run look at the restart
		want("while it starts over", before, delivery.NotYet)
	}
	want("when it has started over", before, delivery.NotYet)
	want("after a new barrier", after, delivery.Answered)
}
