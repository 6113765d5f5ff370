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
