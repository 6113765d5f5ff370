package gateway_test

import (
	"testing"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestHelloOfEarlierEpochs: a client hears the epoch that it knows, and who knows none hears the one that runs.
func TestHelloOfEarlierEpochs(t *testing.T) { vtime.Test(t, testHelloOfEarlierEpochs) }

func testHelloOfEarlierEpochs(t *testing.T) {
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) { cfg.Epoch = 7 })
	for _, x := range []struct{ says, hears uint32 }{{0, 7}, {1, 1}, {7, 7}} {
		p := knock(t, c.Replicas[0], "alice")
		p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID, Epoch: x.says}))
		kind, body := p.frame()
		if w, err := clientwire.ParseWelcome(body); kind != clientwire.KindWelcome || err != nil || w.Epoch != x.hears {
			t.Errorf("who says epoch %d hears %+v (kind %d, %v), want epoch %d", x.says, w, kind, err, x.hears)
		}
	}
}

// TestSilentUpdate: the client of an update that has no place in the stream hears that it was executed, and that there
// is no result.
func TestSilentUpdate(t *testing.T) { vtime.Test(t, testSilentUpdate) }

func testSilentUpdate(t *testing.T) {
	c := gatewaytest.New(t, one(), nil)
	r := c.Replicas[0]
	r.OnSubmit = func(u wire.Update) error {
		r.Replies().Refuse([]effect.Refusal{{Client: u.Client, Seq: u.Seq, Why: effect.Silent}})
		return gatewaytest.ErrSwallow
	}
	p := enter(t, c, "alice", false)
	p.submit(7, "the end")
	if f := p.refused(); f != (clientwire.Refused{Seq: 7, Why: clientwire.ResultLost}) {
		t.Errorf("%+v", f)
	}
}

// TestMove: when the replica goes to the next epoch, updates that wait are not refused, and the client connects again.
func TestMove(t *testing.T) { vtime.Test(t, testMove) }

func testMove(t *testing.T) {
	c := gatewaytest.New(t, one(), nil)
	r := c.Replicas[0]
	asked := make(chan struct{}, 1000)
	r.OnSubmit = func(u wire.Update) error {
		if string(u.Payload) == "refused" {
			return gateway.ErrClosed
		}
		asked <- struct{}{}
		return gateway.ErrOverloaded
	}
	p := enter(t, c, "alice", false)
	p.submit(1, "refused")
	if f := p.refused(); f.Why != clientwire.Closing {
		t.Fatalf("%+v", f)
	}
	for seq := uint64(2); seq < 9; seq++ {
		p.submit(seq, "waits")
	}
	<-asked
	if err := r.Move(); err != nil {
		t.Fatal(err)
	}
	if j := p.reject(); j.Code != clientwire.Stopping {
		t.Errorf("%+v", j)
	}
}
