package relay

import (
	"math"
	"testing"
	"time"

	"github.com/primebft/prime/internal/net/fairqueue"
	"github.com/primebft/prime/internal/proto/clock"
)

// A faulty destination can sign any number. A node ignores those that could overflow its window, and does not blame
// the neighbour, which may only have forwarded them.
func TestLargestAckReturns(t *testing.T) {
	t.Parallel()
	faulty, correct, _ := two(t, 1)
	ack := fairqueue.Ack{Pair: fairqueue.Pair{Source: 1, Dest: 1}, Session: fairqueue.Session{Source: 1, Dest: 1}}
	now := clock.Instant(time.Second)
	for _, ack.UpTo = range []uint64{math.MaxInt64, 1 << 63, math.MaxUint64 - fairqueue.Window, math.MaxUint64} {
		now = now.Add(time.Second)
		if err := correct.Receive(now, 1, faulty.seal(appendAck(nil, ack))); err != nil {
			t.Fatal(err)
		}
		correct.Up(now, 1)
		if got := correct.reliable.Statuses(0, statusMost); len(got) != 1 || got[0].Acked != math.MaxInt64 {
			t.Fatalf("after an acknowledgement of %d: %+v", ack.UpTo, got)
		}
	}
}
