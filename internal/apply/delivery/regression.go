package delivery

import (
	"math"
	"time"
)

const (
	// leastFixedTime is the shortest fixed time that is worth a regression.
	leastFixedTime = 10 * time.Millisecond
	// leastSpread is the smallest standard deviation of the sizes, relative to their mean, that supports a slope.
	leastSpread = 0.1
	// standardErrors is the margin for noise, about a one-sided confidence of 97 % with six calls.
	standardErrors = 2.5
)

// recentCalls are the last calls of the application, the newest first. Under load their sizes are too similar for any
// two of them to reveal a fixed time.
type recentCalls [6]sample

// add records a call, and fits a line to the calls' sizes and durations by least squares. It returns the intercept if
// that is clearly more than half of the shortest call.
func (r *recentCalls) add(call sample) (fixed time.Duration, ok bool) {
	copy(r[1:], r[:])
	r[0] = call
	const n = float64(len(r))
	shortest, meanSize, meanTime := call.spent, 0.0, 0.0
	for _, c := range r {
		if shortest = min(shortest, c.spent); shortest < leastFixedTime {
			return 0, false
		}
		meanSize, meanTime = meanSize+float64(c.updates)/n, meanTime+float64(c.spent)/n
	}
	var xx, xy, yy float64
	for _, c := range r {
		x, y := float64(c.updates)-meanSize, float64(c.spent)-meanTime
		xx, xy, yy = xx+x*x, xy+x*y, yy+y*y
	}
	if math.Sqrt(xx/n) < leastSpread*meanSize {
		return 0, false
	}
	intercept := meanTime - xy/xx*meanSize
	variance := max(0, yy-xy*xy/xx) / (n - 2) * (1/n + meanSize*meanSize/xx)
	fixed = time.Duration(math.Round(min(intercept, float64(shortest))))
	return fixed, intercept-standardErrors*math.Sqrt(variance) > float64(shortest)/2
}
