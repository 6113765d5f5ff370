package gateway_test

import (
	"crypto/ed25519"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// enterBatching starts a replica with the given limit of members, and connects a client that offers batches.
func enterBatching(t *testing.T, limit int, submit func(wire.Update) error) (*gatewaytest.Cluster, *peer) {
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates, cfg.BatchUpdates, cfg.Patience = true, limit, time.Millisecond
	})
	c.Replicas[0].OnSubmit = submit
	p := knock(t, c.Replicas[0], "alice", clientwire.BatchALPN)
	p.send(clientwire.AppendHello(nil, clientwire.Hello{Version: clientwire.Version, Cluster: c.ID}))
	_, body := p.frame()
	if w, err := clientwire.ParseWelcome(body); err != nil || int(w.BatchUpdates) != limit {
		t.Fatalf("%+v, %v", w, err)
	}
	return c, p
}

func (p *peer) sendBatch(cluster [32]byte, first uint64, count, size int) {
	var b wire.Batch
	for i := range count {
		b = append(b, wire.Update{Client: p.id, Seq: first + uint64(i), Payload: make([]byte, size)})
	}
	b[0].Sig = wire.Signature(ed25519.Sign(p.key, b.AppendStatement(nil, cluster)))
	p.send(clientwire.AppendBatch(nil, b))
}

// TestBatchStaysWhole: the backend gets executed members too, and each member gets its own answer.
func TestBatchStaysWhole(t *testing.T) { vtime.Test(t, testBatchStaysWhole) }

func testBatchStaysWhole(t *testing.T) {
	var taken atomic.Int64
	c, p := enterBatching(t, 8, func(u wire.Update) error {
		if u.Seq == 6 {
			return gateway.ErrOverloaded
		}
		taken.Add(1)
		return nil
	})
	replies := func(want ...uint64) {
		t.Helper()
		for _, seq := range want {
			if r := p.reply(); r.Seq != seq {
				t.Fatalf("reply to %d, want %d", r.Seq, seq)
			}
		}
	}
	p.sendBatch(c.ID, 2, 2, 1)
	replies(2, 3)
	p.sendBatch(c.ID, 1, 4, 1)
	replies(2, 3, 1, 4)
	p.sendBatch(c.ID, 1, 4, 1)
	replies(1, 2, 3, 4)
	if charged := c.Replicas[0].Work().Charged(); taken.Load() != 6 || charged < 5<<10 {
		t.Errorf("the backend took %d updates, want 6; %d charged for five repeated members", taken.Load(), charged)
	}
	for why, cluster := range map[clientwire.Why][32]byte{clientwire.Overloaded: c.ID, clientwire.BadSignature: {}} {
		p.sendBatch(cluster, 4, 3, 1)
		replies(4)
		for _, seq := range []uint64{5, 6} {
			_, body := p.frame()
			if f, err := clientwire.ParseRefused(body); err != nil || f.Seq != seq || f.Why != why {
				t.Fatalf("%+v, %v; want %v for %d", f, err, why, seq)
			}
		}
	}
	if queued := c.Replicas[0].Stats().QueuedBytes; c.Executed() != 4 || queued != 0 {
		t.Errorf("%d updates executed, %d bytes queued", c.Executed(), queued)
	}
}

func TestBatchBeyondLimits(t *testing.T) { vtime.Test(t, testBatchBeyondLimits) }

func testBatchBeyondLimits(t *testing.T) {
	for name, x := range map[string]struct{ limit, count, size int }{
		"not negotiated": {0, 2, 1}, "too many": {8, 9, 1}, "too large": {8, 2, 32 << 10},
	} {
		c, p := enterBatching(t, x.limit, nil)
		p.sendBatch(c.ID, 1, x.count, x.size)
		if kind, _ := p.frame(); kind != clientwire.KindReject || c.Executed() != 0 {
			t.Errorf("%s: a frame of kind %d, and %d updates executed", name, kind, c.Executed())
		}
	}
}
