package datagram

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/transport/emulate/wan"
	"github.com/primebft/prime/internal/proto/wire"
)

func TestOnlyStandingQueuesAreCongestion(t *testing.T) {
	t.Parallel()
	l, now := lone(t, wire.Bounded, 0)
	l.out.congestion = congestion{}
	for i, phase := range []struct {
		trip, lasts time.Duration // in milliseconds; a round trip of 0 stands for no samples
		want        bool
	}{
		{100, 200, false}, {125, 200, false},
		{190, 90, false}, {100, 10, false}, {190, 90, false}, // bursts
		{130, 30, true}, {0, 100, false},
		{190, 10, false}, {0, 100, false}, {190, 10, false}, // isolated late samples
		{100, 10, false}, {300, 4900, true}, {300, 200, false}, // a longer route
		{100, 10, false}, {130, 200, true},
		{130, 3000, true}, {0, 200, false}, {130, 2000, false}, // a longer route, with a pause in the traffic
	} {
		for range phase.lasts / 10 {
			now = now.Add(10 * time.Millisecond)
			if phase.trip > 0 {
				l.out.congestion.sample(now, phase.trip*time.Millisecond)
			}
		}
		if got := l.Congested(now); got != phase.want {
			t.Errorf("phase %d: congested is %v", i, got)
		}
	}
}

func TestLimitKeepsTheQueueEmpty(t *testing.T) {
	t.Parallel()
	for _, limit := range []int{0, 100_000} {
		r := newRig(t, wan.Profile{Link: wan.Link{Delay: 50 * time.Millisecond, Rate: wan.Rate{Bits: 1.5e6}}}, 1)
		r.settle()
		l := r.ends[0].links[wire.Bounded-1]
		l.Limit(limit)
		r.load(wire.Bounded, 0, 200, 1000-Overhead-segmentHeader-wholeHeader)
		if got := l.Congested(r.now); got != (limit == 0) {
			t.Errorf("limit %d: congested is %v", limit, got)
		}
		if sent := l.counters.Sent; limit > 0 && sent != 104 {
			t.Errorf("%d segments left in a second, want 100 and a burst of 4", sent)
		}
		r.until(r.now.Add(1020 * time.Millisecond))
		if got := len(r.once(1, wire.Bounded)); got != 200 {
			t.Errorf("limit %d: %d of 200 messages arrive", limit, got)
		}
	}
}
