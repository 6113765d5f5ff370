package clock

import (
	"math"
	"time"
)

// Load is how busy an application is. The zero value means that its speed is unknown.
type Load struct {
	PerUpdate time.Duration // time that one more update adds to a call
	PerCall   time.Duration // time that a call takes whatever its size
	Waiting   int           // records that it has not finished
}

// Share is the rate of a Ration. The zero value is no limit.
type Share struct {
	Interval time.Duration // for each update; at most 30 s
	Burst    int           // updates that can be saved up
	// An item cannot be divided, so a large one delays all others. Each of its updates beyond both Burst and Batch counts
	// Surcharge more.
	Batch, Surcharge int
}

// Ration is a token bucket of updates whose rate can change. As in a Bucket, an item of any size is due once the
// earlier ones are paid for. The debt is kept in updates, so a corrected rate also applies to earlier items.
type Ration struct {
	share Share
	debt  int64 // in units, as of at
	at    Instant
}

const (
	unit       = 1 << 20 // of debt, for one update
	mostCharge = 1 << 18 // updates for one item, so that no product overflows
)

// owed returns the debt at an instant.
func (r *Ration) owed(now Instant) int64 {
	if r.share.Interval == 0 {
		return 0
	}
	return max(0, r.debt-int64(min(max(0, now.Sub(r.at)), time.Hour)*unit/r.share.Interval))
}

func (r *Ration) burst() int64 { return int64(r.share.Burst) * unit }

// Set changes the rate from now on.
func (r *Ration) Set(now Instant, share Share) { *r = Ration{share, r.owed(now), now} }

// Next returns the earliest instant at which an item is due.
func (r *Ration) Next() Instant {
	excess := min(r.debt-r.burst(), mostCharge*unit)
	if excess <= 0 {
		return 0
	}
	return r.at.Add(time.Duration(excess>>10) * r.share.Interval / (unit >> 10))
}

// Ample reports whether three quarters of the burst are left.
func (r *Ration) Ample(now Instant) bool { return r.owed(now) <= r.burst()/4 }

// Portion returns the size of an item that has no surcharge, even at half of this rate.
func (r *Ration) Portion() int {
	if r.share.Interval == 0 {
		return math.MaxInt
	}
	return max(r.share.Burst/2, r.share.Batch)
}

// Take charges an item. If the item is not due, the debt beyond the burst is cancelled first.
func (r *Ration) Take(now Instant, updates int) {
	updates += r.share.Surcharge * max(0, updates-max(r.share.Burst, r.share.Batch))
	r.debt, r.at = min(r.owed(now), r.burst())+int64(min(updates, mostCharge))*unit, now
}
