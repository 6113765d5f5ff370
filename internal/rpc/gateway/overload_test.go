package gateway_test

import (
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
	sent := uint64(1000)
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates = true
		cfg.Verify = func(wire.Batch) bool {
			<-time.After(time.Duration(runtime.GOMAXPROCS(0)) * 5 * time.Millisecond) // 200 per second
			return true
		}
	})
	p := enter(t, c, "alice", false)
	p.send(signedFrames(1, sent))
	for range sent {
		p.frame()
	}
	if s := c.Replicas[0].Stats(); s.Submitted == 0 || s.Turned < sent/2 {
		t.Errorf("%d updates are submitted, and %d refused", s.Submitted, s.Turned)
	}
}

// TestExcessIsRefusedUnverified: the updates that fit the window are verified once and submitted in order. The others
// are refused as overloaded, and not verified.
func TestExcessIsRefusedUnverified(t *testing.T) { vtime.Test(t, testExcessIsRefusedUnverified) }

func testExcessIsRefusedUnverified(t *testing.T) {
	const sent, forged = 300, 10
	var verified atomic.Uint64
	c := gatewaytest.New(t, one(), func(_ group.ID, cfg *gateway.Config) {
		cfg.SignedUpdates = true
		cfg.Verify = func(b wire.Batch) bool {
			verified.Add(1)
			return b[0].Seq != forged
		}
	})
	c.Replicas[0].Unfinished.Store(true)
	window := c.Replicas[0].Admission().Status().Window
	p := enter(t, c, "alice", false)
	p.send(signedFrames(1, sent))
	var executed []uint64
	for range sent {
		if kind, body := p.frame(); kind == clientwire.KindReply {
			r, _, _ := clientwire.ParseReply(body)
			executed = append(executed, r.Seq)
		} else if f, _ := clientwire.ParseRefused(body); (f.Why == clientwire.Overloaded) == (f.Seq == forged) {
			t.Errorf("%+v", f)
		}
	}
	if int(verified.Load()) != window+1 || len(executed) != window || !slices.IsSorted(executed) {
		t.Errorf("%d updates are verified, and these executed: %v", verified.Load(), executed)
	}
}
