package clock

import "math"

// Ordered is an ordered time and the instant at which it was seen. The zero value has seen none.
//
// Ordered time never decreases, so after clocks were ahead it is in the future. Replicas then advance it at half the
// speed of their monotonic clocks: everything that is measured in ordered time still ends, and real time catches up
// (docs/adr/0059-wrong-clocks.md).
type Ordered struct {
	Time int64 // Unix nanoseconds
	Seen Instant
}

// At is the ordered time carried forward to now, in Unix nanoseconds; 0 if none was seen.
func (o Ordered) At(now Instant) int64 {
	if o.Time <= 0 {
		return 0
	}
	passed := max(0, int64(now.Sub(o.Seen))/2)
	return o.Time + min(passed, math.MaxInt64-o.Time)
}

// Observe records the latest ordered time, unless it is the one seen before.
func (o *Ordered) Observe(now Instant, time int64) {
	if time != o.Time {
		*o = Ordered{time, now}
	}
}
