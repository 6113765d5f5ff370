package catchup

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestServingOutrunsTheLoad checks that each of two correct replicas serves its rate plus half of the cluster's load.
func TestServingOutrunsTheLoad(t *testing.T) {
	t.Parallel()
	const rate, seconds = 100_000, 10
	p := newPast(64, 4, 1000)
	for _, load := range []int{0, 4 * rate} {
		s := New(Config{Self: 1, Group: group.MustNew(1, 0), Fetch: fetch, Threshold: 8,
			Rate: clock.ByteRate{PerSecond: rate, Burst: 100 * time.Millisecond}})
		var out effect.Output
		for step := range clock.Instant(100 * seconds) {
			now := step * clock.Instant(10*time.Millisecond)
			s.Grew(load / 100)
			s.OnSegmentAsk(now, say(4, &wire.SegmentAsk{To: wire.Spacing}), p, &out)
			if s.Serve(now, p, &out); s.serveDeadline() <= now {
				t.Fatalf("the deadline at %v is not in the future", now)
			}
		}
		sent := 0
		for _, send := range out.Sends {
			if send.Msg.Kind() == wire.KindSegment {
				sent += len(say(1, send.Msg).Raw)
			}
		}
		if got, want := sent/seconds, rate+load/2; got < want*9/10 || got > want*11/10 {
			t.Errorf("load %d: %d bytes per second, want %d", load, got, want)
		}
	}
}
