package memberloop_test

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/memberloop"
	"github.com/primebft/prime/internal/sim/vtime"
)

// longChain is a replica with the documents of the epochs from 2 on.
type longChain struct {
	operator.Member
	all []*reconfig.Document
}

func (c longChain) Chain(after uint32) []*reconfig.Document { return c.all[after-1:] }

// A year of daily rotations takes longer to send than one request may wait.
//
//make:test-slow
func TestFetchesLongChain(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.Test(t, func(t *testing.T) {
		var peer longChain
		k := newKeeper("r1")
		next := config.Cluster{Name: "test", ID: [32]byte{1}, Auth: config.AuthReplica, Limits: config.DefaultLimits(),
			Verification: config.VerificationRule, Replicas: []config.Replica{
				{ID: 1, PeerAddress: "127.0.0.1:1", ClientAddress: "127.0.0.1:2", PublicKey: k.public()}}}
		for next.Epoch = 2; len(peer.all) < 365; next.Epoch++ {
			d, err := reconfig.NewDocument(reconfig.Change{Cluster: next.ID, Epoch: next.Epoch, Next: next,
				Until: time.Now(), Operators: reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{k.public()}}})
			if err != nil {
				t.Fatal(err)
			}
			peer.all = append(peer.all, d)
		}
		q := &memberloop.Requests{Own: k.key}
		defer q.Close()
		a := q.Ask(t.Context(), &membership.Request{Patience: membership.AnswerTime, Question: membership.Question{
			Topic: membership.AskChain, Epoch: 1, To: membership.Peer{Clients: listen(t.Context(), t, k.key, peer)}}})
		if len(a.Changes) != 365 {
			t.Errorf("%d documents, error %v", len(a.Changes), a.Err)
		}
	})
}
