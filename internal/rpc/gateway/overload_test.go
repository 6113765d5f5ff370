package gateway_test

import (
	"math"
	"runtime"
	"slices"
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

// signedFrames returns the frames of count signed updates, numbered from first.
func signedFrames(first, count uint64) (frames []byte) {
	for seq := first; seq < first+count; seq++ {
		frames = clientwire.AppendSubmit(frames, &clientwire.Submit{Seq: seq, Signed: true, Sig: wire.Signature{1}})
	}
	return frames
}

// TestBacklogOfVerificationIsRefused checks that updates are refused when they have waited too long for verification,
// although the backend has capacity for them.
func TestBacklogOfVerificationIsRefused(t *testing.T) {
	vtime.Test(t, testBacklogOfVerificationIsRefused)
}

func testBacklogOfVerificationIsRefused(t *testing.T) {
	batch := uint64(16 * runtime.GOMAXPROCS(0))
	sent, resume := 3*batch, make(chan struct{})
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates, cfg.Patience = true, time.Nanosecond
		cfg.Capacity = func() int { <-resume; return math.MaxInt }
		cfg.Verify = func(wire.Batch) bool { return true }
	})
	p := enter(t, c, "alice", false)
	p.send(clientwire.AppendPing(signedFrames(1, sent), clientwire.KindPing, 1))
	kind, _ := p.frame() // all updates are queued when the PING is answered
	close(resume)
	if kind != clientwire.KindPong {
		t.Fatalf("the first frame is of kind %d", kind)
	}
	var refused uint64
	for range sent {
		if kind, body := p.frame(); kind == clientwire.KindRefused {
			if f, _ := clientwire.ParseRefused(body); f.Why == clientwire.Overloaded && f.Seq > batch {
				refused++
			}
		}
	}
	if refused != sent-batch {
		t.Errorf("%d of %d updates are refused as overloaded, want all but the first %d", refused, sent, batch)
	}
}

// TestExcessIsRefusedUnverified: of 300 signed updates the backend has capacity for 100. These are verified once and
// submitted in order, except for those with a wrong signature. The others are refused as overloaded, and not verified.
func TestExcessIsRefusedUnverified(t *testing.T) { vtime.Test(t, testExcessIsRefusedUnverified) }

func testExcessIsRefusedUnverified(t *testing.T) {
	const capacity, sent = 100, 300
	var verified atomic.Int64
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates, cfg.Patience = true, time.Millisecond
		cfg.Capacity = func() int { return capacity - int(verified.Load()) }
		cfg.Verify = func(b wire.Batch) bool {
			verified.Add(1)
			return b[0].Seq%10 != 0
		}
	})
	p := enter(t, c, "alice", false)
	var executed []uint64
	for done := range uint64(sent) {
		if done%10 == 0 { // less than a batch at a time, so that only the capacity causes refusals
			p.send(signedFrames(done+1, 10))
		}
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
