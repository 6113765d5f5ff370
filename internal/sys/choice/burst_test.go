package choice

import (
	"testing"
	"time"
)

// TestTrialsOfBursts follows the Go client: the home gets every update, and a replica on trial gets a copy after a
// quarter of the usual latency.
func TestTrialsOfBursts(t *testing.T) {
	type burst [4]time.Duration // latencies in milliseconds
	usable := func(int) bool { return true }
	for name, x := range map[string]struct {
		home, other burst
		stays       bool
	}{
		"equal replicas":                {burst{50, 80, 80, 80}, burst{50, 80, 80, 80}, true},
		"twice the latency":             {burst{70, 110, 110, 110}, burst{50, 50, 50, 50}, false},
		"the first ends before a trial": {burst{50, 400, 400, 400}, burst{50, 50, 50, 50}, false},
	} {
		r, stays := NewRanking(4, PreferHome), true
		for now := time.Second; now < 5*time.Minute && stays; now += time.Second {
			var attempts [len(x.home)]Attempt
			for i := range attempts {
				attempts[i] = r.Current(now, usable)
				if trial, ok := r.Trial(now, usable); ok {
					attempts[i] = trial
				}
			}
			headStart := r.Usual() / 4
			for i, a := range attempts {
				if took := x.home[i] * time.Millisecond; !a.Trial {
					r.Done(a, now+took)
				} else if took > headStart {
					r.Done(a, now+min(took, headStart+x.other[i]*time.Millisecond))
				}
			}
			stays = r.Current(now, usable).Replica == 0
		}
		if stays != x.stays {
			t.Errorf("%s: staying at home is %v, want %v", name, stays, x.stays)
		}
	}
}
