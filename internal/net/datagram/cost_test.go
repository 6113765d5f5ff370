package datagram

import (
	"encoding/binary"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/wire"
)

// freeSegment is the number of a segment that a saturated link has not received.
const freeSegment = MaxFragments + Window - 1

// saturated returns a link with a full window in flight, and with a gap before a full window of unfinished messages.
func saturated(t *testing.T) (*Link, clock.Instant) {
	t.Helper()
	l, now := lone(t, wire.Bounded, 10_000_000)
	for range Window {
		l.Send(now, make([]byte, 1000))
	}
	for n := uint32(1); n < freeSegment; n++ {
		if n == MaxFragments {
			continue
		}
		if err := l.Receive(now, segmentOf(n, tinyFragment(MaxFragments)), true, nil); err != nil {
			t.Fatal(err)
		}
	}
	if drain(l, now); l.out.flying != Window || len(l.in.partials) != mostPartials-2 {
		t.Fatalf("%d segments are in flight and %d messages unfinished", l.out.flying, len(l.in.partials))
	}
	return l, now.Add(25 * time.Millisecond) // late enough for a repair, and too early for a probe
}

// TestCostOfEveryKind measures the bytes that one datagram of each kind makes a saturated link allocate and send.
// docs/internals/limits.md has the table, and test/lint checks that no kind is missing.
func TestCostOfEveryKind(t *testing.T) {
	const (
		ackBytes    = Overhead + ackMaximum
		repairBurst = 10_000_000/8/repairShare/20 + Payload // 50 ms of the budget, which one segment may overdraw
	)
	nonce := func(record byte) []byte { return binary.LittleEndian.AppendUint64([]byte{record}, 1) }
	wholes := slices.Repeat([]chunk{{kind: chunkWhole, bytes: []byte("x")}}, (BodySize-segmentHeader)/(wholeHeader+1))
	largest := chunk{kind: chunkFragment, count: MaxFragments, total: MaxMessage, bytes: make([]byte, fragmentSize)}
	for _, c := range []struct {
		kind             string
		body             []byte
		allocated, reply int // limits
	}{
		{"recordAck", (&ack{beyond: Window, missing: []span{{0, Window}}}).append(nil), 32 << 10, repairBurst},
		{"recordPing", nonce(recordPing), 0, Overhead + pingSize},
		{"recordPong", nonce(recordPong), 0, 0},
		{"recordPadding", append([]byte{recordPadding}, zeros[1:]...), 0, 0},
		{"recordSegment", segmentOf(1), 0, ackBytes},
		{"chunkWhole", segmentOf(freeSegment, wholes...), 128 << 10, ackBytes}, // once: the chunk list is reused
		{"chunkFragment", segmentOf(freeSegment, largest), 4 << 10, ackBytes},
		{"chunkAbandoned", segmentOf(freeSegment, chunk{kind: chunkAbandoned, id: 1}), 0, ackBytes},
	} {
		allocated, reply := math.MaxInt, 0
		for range 3 { // the least counts, since the runtime allocates too
			l, now := saturated(t)
			drain(l, now)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := l.Receive(now, c.body, true, func([]byte) {})
			runtime.ReadMemStats(&after)
			if err != nil || len(l.in.partials) > mostPartials {
				t.Fatalf("%s: %v, %d unfinished messages", c.kind, err, len(l.in.partials))
			}
			allocated = min(allocated, int(after.TotalAlloc-before.TotalAlloc))
			_, reply = drain(l, now)
		}
		t.Logf("%s: %d bytes allocate %d and send %d", c.kind, len(c.body), allocated, reply)
		if allocated > c.allocated || reply > c.reply {
			t.Errorf("%s: the limits are %d bytes allocated and %d sent", c.kind, c.allocated, c.reply)
		}
	}
}
