package schedule

import (
	"math"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// sharedLinks returns links with a share of 1 MB/s each.
func sharedLinks(count int) (links []*Scheduler) {
	o := Options{Uplink: NewUplink(int64(count)*8e6, count)}
	for range count {
		links = append(links, New(o))
	}
	return links
}

func TestRequestRateFollowsMostLinks(t *testing.T) {
	t.Parallel()
	links := sharedLinks(4)
	for _, step := range []struct {
		ms, link  int
		congested bool
		want      int
	}{
		{1, 0, true, 0}, {2, 0, true, 0}, {3, 1, true, 0}, // half of the links are too few
		{900, 2, true, 0}, {950, 0, true, 0}, // the earlier reports have expired
		{1000, 1, true, 550_000}, {1000, 3, false, 550_000},
		{1050, 2, true, 550_000}, // further reports do not lower the limit
		{6050, 0, true, 700_000}, {11050, 3, false, 850_000}, {16050, 1, false, 0},
	} {
		got := links[step.link].RequestRate(clock.Instant(step.ms)*1e6, step.congested)
		if math.Abs(float64(got-step.want)) > 1 {
			t.Errorf("%+v: got %d bytes/s", step, got)
		}
	}
	if got := New(Options{RateBits: 8e6}).RequestRate(1, true); got != 0 {
		t.Errorf("a link without an uplink is limited to %d bytes/s", got)
	}
}

// sendBurst sends packets until the link must wait, and returns their bytes.
func sendBurst(s *Scheduler, now clock.Instant) (bytes int) {
	for ; s.Permit(now, bounded) <= now; bytes += 100 {
		s.Spend(now, bounded, 100)
	}
	return bytes
}

func TestLateWritersKeepTheUplinkRate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		everyMs [3]int  // how often each writer runs
		want    float64 // bytes per second of all links
	}{
		{[3]int{20, 20, 20}, 3e6},
		{[3]int{1, 20, 40}, 3e6},    // capacity that another link has used earns no credit
		{[3]int{40, 40, 40}, 1.5e6}, // a burst has at most 20 ms
	} {
		links, bytes := sharedLinks(3), 0
		for ms := range 2000 {
			for i, s := range links {
				if ms%c.everyMs[i] == 0 {
					bytes += sendBurst(s, clock.Instant(ms)*1e6)
				}
			}
		}
		if math.Abs(float64(bytes)/2/c.want-1) > 0.02 {
			t.Errorf("%+v: got %d bytes/s", c, bytes/2)
		}
	}
}

func TestIdleLinkEarnsNoCredit(t *testing.T) {
	t.Parallel()
	s := sharedLinks(3)[0]
	sendBurst(s, 0)
	now := s.Permit(0, bounded)
	s.Spend(s.Permit(now, bounded), bounded, 100)
	if got := sendBurst(s, now.Add(time.Second)); got != 10_100 {
		t.Errorf("a burst has %d bytes, want 10 ms and one packet", got)
	}
}
