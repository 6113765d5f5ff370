package gateway_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
)

// TestExcessIsRefusedUnverified: of 300 signed updates the backend has capacity for 100. These are verified once and
// submitted in order, except for those with a wrong signature. The others are refused as overloaded, and not verified.
func TestExcessIsRefusedUnverified(t *testing.T) {
	t.Parallel()
	const capacity, sent = 100, 300
	var verified atomic.Int64
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates, cfg.Patience = true, time.Millisecond
		cfg.Capacity = func() int { return capacity - int(verified.Load()) }
		cfg.Verify = func(u *wire.Update) bool {
			verified.Add(1)
			return u.Seq%10 != 0
		}
	})
	p := enter(t, c, "alice", false)
	var frames []byte
	for seq := range uint64(sent) {
		frames = clientwire.AppendSubmit(frames, &clientwire.Submit{Seq: seq + 1, Signed: true, Sig: wire.Signature{1}})
	}
	p.send(frames)
	var executed []uint64
	for range sent {
		kind, body := p.frame()
		if kind == clientwire.KindReply {
			r, _, _ := clientwire.ParseReply(body)
			executed = append(executed, r.Seq)
			continue
		}
		f, _ := clientwire.ParseRefused(body)
		if f.Seq > capacity && f.Why != clientwire.Overloaded ||
			f.Seq <= capacity && (f.Seq%10 != 0 || f.Why != clientwire.BadSignature) {
			t.Errorf("%+v", f)
		}
	}
	if verified.Load() != capacity || len(executed) != capacity*9/10 || !slices.IsSorted(executed) {
		t.Errorf("%d updates are verified, and these executed: %v", verified.Load(), executed)
	}
}
