package mesh

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

func TestBatchFollowsTheInterface(t *testing.T) {
	b, now := backpressure{limit: pumpBatch}, clock.Instant(0)
	for _, c := range []struct {
		perDatagram, pause time.Duration
		want               int
	}{
		{12 * time.Microsecond, 0, pumpBatch},             // 1 Gbit/s
		{20 * time.Millisecond / pumpBatch, 0, pumpBatch}, // a busy CPU
		{time.Millisecond, 0, 8},
		{time.Second, 0, leastBatch},
		{12 * time.Microsecond, 0, pumpBatch},
		{time.Second, 0, leastBatch},
		{0, time.Second, pumpBatch},
	} {
		for range 100 {
			blocked := time.Duration(b.limit) * c.perDatagram
			b.blocked.Add(int64(blocked))
			now = now.Add(blocked + c.pause)
			b.observe(now, b.limit)
		}
		if b.limit != c.want {
			t.Errorf("at %v per datagram, a batch has %d, want %d", c.perDatagram, b.limit, c.want)
		}
	}
}

func TestSeparateStallsKeepTheBatch(t *testing.T) {
	b := backpressure{limit: pumpBatch}
	for i := range 5 {
		b.unblocked = 10_000
		b.blocked.Add(int64(100 * time.Millisecond))
		if b.observe(clock.Instant(0).Add(time.Duration(i)*time.Second), pumpBatch) {
			t.Fatalf("stall %d has limited the batch to %d", i, b.limit)
		}
	}
}
