package operator_test

import (
	"crypto/ed25519"
	"testing"
	"time"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
)

// TestKeyComesWhileOthersAreAsked: a replica finds out how to sign with its permanent key while it asks the others. The
// race detector looks on. The connection is used again, also after the other side has refused something.
func TestKeyComesWhileOthersAreAsked(t *testing.T) {
	t.Parallel()
	r := serve(t, &member{state: operator.State{Executed: 7}})
	q := &operator.Requests{Own: gatewaytest.Key("bob")}
	defer q.Close()
	asked := make(chan membership.Answer)
	ask := func(topic membership.Topic) {
		to := membership.Peer{ID: 1, Key: string(r.Key.Public().(ed25519.PublicKey)), Clients: r.Address}
		asked <- q.Ask(t.Context(), &membership.Request{Patience: time.Minute,
			Question: membership.Question{Topic: topic, To: to}})
	}
	for range 3 {
		go ask(membership.AskReport)
		q.SignWith(func(text []byte) ([]byte, error) { return ed25519.Sign(gatewaytest.Key("bob"), text), nil })
		if a := <-asked; a.Err != nil || a.Report.Executed != 7 {
			t.Fatalf("%+v", a)
		}
		go ask(membership.AskReset)
		if a := <-asked; a.Err == nil {
			t.Fatal("it answers what it does not know")
		}
	}
}
