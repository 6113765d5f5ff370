package verified

import (
	"testing"
	"time"
)

// mean is what one update after the other takes in a minute, if f+1 replicas take 2 ms and the usual one so long.
func mean(usual time.Duration) (took time.Duration, urgent int) {
	var o origin
	begin, count := time.Unix(1e9, 0), 0
	for now := begin; now.Sub(begin) < time.Minute; count++ {
		is, end := o.distrusted(now), now.Add(usual)
		if is {
			end, urgent = now.Add(2*time.Millisecond), urgent+1
		}
		o.took(is, now, end)
		now = end
	}
	return time.Minute / time.Duration(count), urgent
}

func TestSlowOriginIsLeft(t *testing.T) {
	if _, urgent := mean(3 * time.Millisecond); urgent > 61 {
		t.Errorf("%d updates went to f+1 replicas, although the usual one is quick", urgent)
	}
	for _, delay := range []time.Duration{10 * time.Millisecond, 50 * time.Millisecond, retry} {
		if took, _ := mean(delay); took > 3*time.Millisecond {
			t.Errorf("an origin that takes %v makes updates take %v", delay, took)
		}
	}
}
