package clock

import "time"

// Bucket is a token bucket that counts in time: an item costs the time that it takes at the permitted rate. An item of
// any size is due once the earlier ones are paid for. A new Bucket is full.
type Bucket struct {
	Burst time.Duration // unused time that can be saved up
	full  Instant       // when the bucket is full again
}

// Next is the earliest instant at which an item is due.
func (b *Bucket) Next() Instant { return max(0, b.full.Add(-b.Burst)) }

// Take charges an item. If the item is not due, the debt for earlier items is cancelled, so that the bucket never owes
// more than one item.
func (b *Bucket) Take(now Instant, cost time.Duration) {
	b.full = min(max(b.full, now), now.Add(b.Burst)).Add(cost)
}

// Tolerant returns the cost that a receiver charges for an item whose sender must charge cost. The margin covers clock
// drift, and lets a queue of a correct sender's items drain.
func Tolerant(cost time.Duration) time.Duration { return cost - cost/9 }

// Interval returns the time between two items at a rate per second, or 0 for the rate 0, which means no limit.
func Interval(rate int) time.Duration {
	if rate <= 0 {
		return 0
	}
	return time.Second / time.Duration(rate)
}
