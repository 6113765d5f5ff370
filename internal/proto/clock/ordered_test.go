package clock

import (
	"math"
	"testing"
)

func TestOrderedIsCarriedForward(t *testing.T) {
	t.Parallel()
	var o Ordered
	want := func(now Instant, time int64) {
		t.Helper()
		if got := o.At(now); got != time {
			t.Errorf("%+v at %d is %d, want %d", o, now, got, time)
		}
	}
	want(100, 0)
	o.Observe(100, 5000)
	want(50, 5000)
	o.Observe(200, 5000)
	want(300, 5100)
	o.Observe(300, 5001)
	want(300, 5001)
	o.Observe(300, math.MaxInt64-1)
	want(400, math.MaxInt64)
}
