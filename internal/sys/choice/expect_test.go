package choice

import (
	"testing"
	"time"
)

func TestFirstDelayFollowsTheEstimate(t *testing.T) {
	for estimate, want := range map[time.Duration]time.Duration{
		time.Millisecond: firstDelay, 250 * time.Millisecond: time.Second, time.Minute: MaxDelay,
	} {
		r := NewRanking(4, PreferHome)
		if r.Expect(estimate); r.Delay() != want {
			t.Errorf("with an estimate of %v, the first request is late after %v, want %v", estimate, r.Delay(), want)
		}
	}
}

// Through any replica, the first update of a burst takes 50 ms. The home loses only if the others take far longer.
func TestBurstsDoNotWinTrials(t *testing.T) {
	const first = 50 * time.Millisecond
	usable := func(int) bool { return true }
	for others, wantHome := range map[time.Duration]bool{80 * time.Millisecond: true, 190 * time.Millisecond: false} {
		r, stayed := NewRanking(4, PreferHome), true
		for now := time.Second; now < time.Minute; now += time.Second {
			current := r.Current(now, usable)
			stayed = stayed && current.Replica == 0
			lead, ok := r.Trial(now, usable)
			if !ok {
				lead = current
			}
			r.Done(lead, now+first)
			for range 3 {
				r.Done(current, now+others)
			}
		}
		if stayed != wantHome {
			t.Errorf("if the other updates take %v, staying at home is %v, want %v", others, stayed, wantHome)
		}
	}
}
