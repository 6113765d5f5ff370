package memberloop_test

import (
	"crypto/ed25519"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/server/memberloop"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// reporter is a replica that is only asked for its report.
type reporter struct{ operator.Member }

func (reporter) State() operator.State { return operator.State{Executed: 7} }

// TestKeyComesWhileOthersAreAsked: a replica finds out how to sign with its permanent key while it asks the others. The
// race detector looks on. The connection is used again, also after the other side has refused something.
func TestKeyComesWhileOthersAreAsked(t *testing.T) {
	t.Parallel()
	r := gatewaytest.New(t, group.MustNew(0, 0), func(_ group.ID, cfg *gateway.Config) {
		cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, reporter{}) }
	}).Replicas[0]
	q := &memberloop.Requests{Own: gatewaytest.Key("bob")}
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
