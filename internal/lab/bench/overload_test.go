package bench

import (
	"strings"
	"testing"
	"time"
)

func TestShortRunWarns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		latency time.Duration // 0: no update is acknowledged
		want    string
	}{
		{0, "no update was acknowledged in 10s"},
		{900 * time.Millisecond, ""},
		{2550 * time.Millisecond, "use --duration 26s or more"},
	} {
		leg := &Leg{Duration: 10 * time.Second}
		if c.latency > 0 {
			leg.Updates = 1
			leg.Histogram.Add(c.latency)
		}
		if got := leg.Warning(); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("latency %v: %q, want %q", c.latency, got, c.want)
		}
	}
}

func TestOverloadVerdict(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		share   float64
		changes uint64
		sent    float64
		good    bool
	}{{0.7, 0, 90, true}, {0.69, 0, 100, false}, {1, 1, 100, false}, {1, 0, 89, false}} {
		r := OverloadReport{Share: c.share, OfferedPerS: 100, SubmittedPerS: c.sent,
			Overload: &Report{ViewChanges: c.changes}}
		if err := r.Err(); (err == nil) != c.good {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
