package manage

import (
	"crypto/ed25519"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
)

// postponingMember is a replica that is never ready to vote.
type postponingMember struct{ operator.Member }

func (postponingMember) State() operator.State {
	alice := gatewaytest.Key("alice").Public().(ed25519.PublicKey)
	return operator.State{Operators: &reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{alice}}}
}

func (postponingMember) Vote(*reconfig.Document) (reconfig.Vote, error) {
	<-time.After(20 * time.Second) // of virtual time, as a replica waits for its disk
	return reconfig.Vote{}, operator.ErrLater
}

func TestPostponedVoteTimesOut(t *testing.T) { vtime.Test(t, testPostponedVoteTimesOut) }

func testPostponedVoteTimesOut(t *testing.T) {
	server := gatewaytest.New(t, group.MustNew(0, 0), func(_ group.ID, cfg *gateway.Config) {
		cfg.Operator = func(conn net.Conn) { _ = operator.Serve(conn, postponingMember{}) }
	}).Replicas[0]
	voter := survey.Member{Replica: config.Replica{ID: 1, ClientAddress: server.Address,
		PublicKey: gatewaytest.Key("r1").Public().(ed25519.PublicKey)}}
	c, begun := shownTransition(t, nil), time.Now()
	for i := range c.document.Change.Next.Replicas { // the voter does not move
		c.document.Change.Next.Replicas[i].ClientAddress = server.Address
	}
	alice, err := reconfig.NewSigner(gatewaytest.Key("alice"))
	if err == nil {
		err = alice.Sign(c.document)
	}
	if err != nil {
		t.Fatal(err)
	}
	_, err = run(t.Context(), Cluster{Dir: t.TempDir()}, func(call *call) (*Result, error) {
		c.call = call
		return nil, c.vote(t.Context(), voter, func() {}).err
	})
	took := time.Since(begun).Truncate(time.Minute)
	if err == nil || !strings.Contains(err.Error(), "--absent r1") || took != postponeTimeout {
		t.Errorf("after %s: %v", took, err)
	}
}
