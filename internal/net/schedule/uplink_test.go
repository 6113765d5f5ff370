package schedule

import (
	"math"
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/transport"
)

// sender sends packets of one size on a link as fast as it may.
type sender struct {
	link    int
	class   transport.Class
	size    int
	control time.Duration // if not 0, the packets are acknowledgements, at most one in this interval
	mbits   float64       // the expected rate
}

func TestUplinkShares(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		linkBits int64
		senders  []sender
	}{
		"one link uses all":   {0, []sender{{0, recon, 1500, 0, 9}}},
		"shares are in bytes": {0, []sender{{0, bounded, 100, 0, 3}, {1, timely, 1500, 0, 3}, {2, bulk, 1500, 0, 3}}},
		"link rate is lower":  {4e6, []sender{{0, recon, 1500, 0, 4}, {1, bounded, 1500, 0, 4}}},
		"uplink is lower":     {6e6, []sender{{0, recon, 1500, 0, 4.5}, {1, bounded, 1500, 0, 4.5}}},
		"recon has its floor": {0, []sender{{0, recon, 1500, 0, 0.9}, {0, bounded, 1500, 0, 8.1}}},
		"provoked answers":    {0, []sender{{0, timely, 100, 20 * time.Microsecond, 4.5}, {1, recon, 1500, 0, 4.5}}},
		"acknowledgements cost only their bytes": {0, []sender{
			{0, timely, 100, 2 * time.Millisecond, 0.4}, {0, bounded, 1500, 0, 4.1}, {1, recon, 1500, 0, 4.5}}},
	} {
		o := Options{RateBits: c.linkBits, Uplink: NewUplink(9e6, 3), ReconShare: 0.3}
		for i, got := range runSenders([]*Scheduler{New(o), New(o), New(o)}, c.senders) {
			if want := c.senders[i].mbits; math.Abs(got/want-1) > 0.02 {
				t.Errorf("%s: sender %d gets %.2f Mbit/s, want %.2f", name, i, got, want)
			}
		}
	}
}

// runSenders returns the Mbit/s of each sender.
func runSenders(links []*Scheduler, senders []sender) []float64 {
	const seconds = 3
	mbits, due := make([]float64, len(senders)), make([]clock.Instant, len(senders))
	for now := clock.Instant(0); now < seconds*1e9; {
		wake := clock.Never
		for i, s := range senders {
			link := links[s.link]
			at := max(due[i], link.PermitControl(now))
			if s.control == 0 {
				at = link.Permit(now, s.class)
			}
			if at <= now {
				link.Spend(now, s.class, s.size)
				mbits[i] += float64(s.size) * 8 / 1e6 / seconds
				due[i] = now.Add(s.control)
			}
			wake = min(wake, at)
		}
		now = wake
	}
	return mbits
}

// A writer whose timer is 8 ms late still reaches its rate.
func TestLateTimersKeepTheRate(t *testing.T) {
	t.Parallel()
	for _, o := range []Options{{RateBits: 16e6, LongBurst: true}, {Uplink: NewUplink(16e6, 1)}} {
		s, bits := New(o), 0.0
		for now := clock.Instant(0); now < 1e9; now = s.Permit(now, bounded).Add(8 * time.Millisecond) {
			for ; s.Permit(now, bounded) <= now; bits += 8 * 1500 {
				s.Spend(now, bounded, 1500)
			}
		}
		if math.Abs(bits/16e6-1) > 0.02 {
			t.Errorf("%+v: %.1f Mbit/s, want 16", o, bits/1e6)
		}
	}
}

// Other traffic gets the share of a link, except while links reconcile. Only then can the uplink be scarce.
func TestOtherTrafficYieldsToReconciliation(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		class       transport.Class
		linkPercent int // that each of two links wants
		wantPercent float64
		scarce      bool
	}{
		"full without RECON": {bounded, 100, 33.3, false},
		"full with RECON":    {recon, 100, 4, true},
		"RECON with room":    {recon, 30, 40, false},
	} {
		const rate, step, seconds = 1_000_000, time.Millisecond, 5
		u := NewUplink(8*rate, 2)
		links := []*Scheduler{New(Options{Uplink: u}), New(Options{Uplink: u})}
		now, got := clock.Instant(0), 0
		for i := 0; now < seconds*1e9; i, now = i+1, now.Add(step) {
			for _, link := range links {
				if i%10 < c.linkPercent/10 && link.Permit(now, c.class) <= now {
					link.Spend(now, c.class, 1000)
				}
			}
			if u.Charge(now, 0).Sub(now) < 5*time.Millisecond {
				u.Charge(now, 1000)
				got += 1000
			}
		}
		if percent := 100 * float64(got) / rate / seconds; math.Abs(percent-c.wantPercent) > 1 || u.Scarce(now) != c.scarce {
			t.Errorf("%s: other traffic got %.1f%%, want %.1f%%; scarce: %t", name, percent, c.wantPercent, u.Scarce(now))
		}
		if u.Scarce(now.Add(yieldTime)) {
			t.Errorf("%s: the uplink stays scarce", name)
		}
	}
}
