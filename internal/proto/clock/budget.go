package clock

import (
	"math"
	"time"
)

// ByteRate is the rate at which a Budget is refilled.
type ByteRate struct {
	PerSecond int           // 0: no limit
	Burst     time.Duration // unused time that can be saved up
}

// Time returns how long the given bytes take at this rate.
func (r ByteRate) Time(bytes int) time.Duration {
	if r.PerSecond == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(r.PerSecond)
}

// Budget is a token bucket of bytes that may be overdrawn. Unlike Bucket, it never cancels debt. A new Budget is full.
type Budget struct{ full Instant }

// Next returns the earliest instant at which Left is positive.
func (b *Budget) Next(r ByteRate) Instant { return b.full.Add(-r.Burst) }

// Left returns the bytes that may be spent now, or 0 while the budget is overdrawn.
func (b *Budget) Left(now Instant, r ByteRate) int {
	if r.PerSecond == 0 {
		return math.MaxInt32
	}
	if now < b.Next(r) {
		return 0
	}
	saved := min(now.Sub(b.Next(r)), r.Burst)
	return int(min(max(1, saved.Seconds()*float64(r.PerSecond)), math.MaxInt32))
}

// Spend charges bytes that were sent.
func (b *Budget) Spend(now Instant, r ByteRate, bytes int) {
	b.full = max(b.full, now).Add(r.Time(bytes))
}

// Refund adds bytes to the budget, up to its burst.
func (b *Budget) Refund(r ByteRate, bytes int) { b.full = max(0, b.full.Add(-r.Time(bytes))) }
