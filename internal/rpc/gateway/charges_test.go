package gateway_test

import (
	"strings"
	"testing"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/quota"
)

// TestOnlyAmplificationIsCharged: new updates, repeats and pings of a correct client cost no quota. A short repeat that
// fetches a long result costs the difference.
func TestOnlyAmplificationIsCharged(t *testing.T) { vtime.Test(t, testOnlyAmplificationIsCharged) }

func testOnlyAmplificationIsCharged(t *testing.T) {
	c := gatewaytest.New(t, one(), nil)
	p, work, long := enter(t, c, "alice", false), c.Replicas[0].Work(), strings.Repeat("x", 10_000)
	for i := range uint64(100) {
		p.submit(1+i/2, long)
		p.reply()
		p.ping(i)
		p.pong(i)
	}
	if work.Charged() != 0 {
		t.Errorf("a correct client is charged %d", work.Charged())
	}
	c.Replicas[0].Replies().Put([]reply.Reply{{Key: reply.Key{Client: p.id, Seq: 99}, Result: []byte("ok:" + long),
		Payload: reply.Sum(nil)}})
	p.reply()
	p.submit(99, "")
	p.reply()
	if got := work.Charged(); got != int64(len("ok:"+long)) {
		t.Errorf("charged %d for a repeated result", got)
	}
}

// TestClientDebtSurvivesReconnection: a forged signature is charged. The updates of a key that is in debt are not read,
// on its old connection or on a new one, and another key is served.
func TestClientDebtSurvivesReconnection(t *testing.T) {
	vtime.Test(t, testClientDebtSurvivesReconnection)
}

func testClientDebtSurvivesReconnection(t *testing.T) {
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates, cfg.ConnsPerClient = true, 1
		cfg.Listed = func(wire.ClientID) bool { return true }
		cfg.Verify = func(b wire.Batch) bool { return b[0].Sig[0] == 1 }
	})
	submit := func(p *peer, seq uint64, signature byte) {
		p.send(clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: seq, Signed: true, Sig: wire.Signature{signature}}))
	}
	forger, work := enter(t, c, "forger", false), c.Replicas[0].Work()
	submit(forger, 1, 1)
	forger.reply()
	const debt = 1 << 50 // takes weeks to drain
	work.Charge(quota.Key(forger.id), debt)
	submit(forger, 2, 0)
	if kind, _ := forger.frame(); kind != clientwire.KindRefused || work.Charged() != debt+gateway.ForgeryCost {
		t.Fatalf("a frame of kind %d, and %d charged", kind, work.Charged()-debt)
	}
	for seq := uint64(3); seq <= 4; seq++ {
		submit(forger, seq, 1)
		other := enter(t, c, "other", false)
		submit(other, seq, 1)
		other.reply()
		next := enter(t, c, "forger", false) // which ends the old connection
		if kind, _ := forger.frame(); kind != clientwire.KindReject || c.Executed() != int(seq)-1 {
			t.Errorf("update %d: a frame of kind %d, and %d updates executed", seq, kind, c.Executed())
		}
		forger = next
	}
}
