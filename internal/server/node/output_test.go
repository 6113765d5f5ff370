package node

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/sim/vtime"
)

// TestDuplicateWaitsForTheResult: a client that repeats an update while the application executes it gets the result.
// Only the refusals beyond the limit are reported early.
func TestDuplicateWaitsForTheResult(t *testing.T) { vtime.Test(t, testDuplicateWaitsForTheResult) }

func testDuplicateWaitsForTheResult(t *testing.T) {
	c := newCluster(t, 0, 0, nil)
	executing, release := make(chan struct{}), make(chan struct{})
	n := c.open(1, app.Func(func(r app.Record) []byte {
		if len(r.Payload) > 0 {
			close(executing)
			<-release
		}
		return r.Payload
	}), Options{})
	first, _ := c.submit(1, []byte("x"))
	<-executing
	c.seqs[0]--
	if _, err := c.submit(1, []byte("x")); err != nil {
		t.Error(err)
	}
	<-time.After(3 * time.Second)

	var refused atomic.Int64
	n.Replies().Follow(wire.ClientID{}, func(reply.Reply) { refused.Add(1) })
	n.inputs.post(func(*host.Host, clock.Instant) {
		n.loop.app.refuse(slices.Repeat([]effect.Refusal{{Why: effect.Duplicate}}, maxDuplicates),
			n.loop.executedOrdinal())
	})
	if synctest.Wait(); refused.Load() != 1 {
		t.Errorf("%d refusals are reported at once, want the one beyond the limit", refused.Load())
	}
	close(release)
	if r := <-first; r.Refused != 0 || string(r.Result) != "x" {
		t.Errorf("got %+v, want the result", r)
	}
	if <-time.After(2 * time.Second); refused.Load() != maxDuplicates {
		t.Errorf("%d refusals are reported in the end, want %d", refused.Load(), maxDuplicates)
	}
}
