package fairqueue

import (
	"time"

	"github.com/primebft/prime/internal/proto/clock"
)

// Bucket is a token bucket of bytes that can be overdrawn: whoever finds it above zero may send a whole frame,
// and the debt delays what follows.
type Bucket struct {
	rate   float64 // bytes per second
	burst  float64 // most bytes saved up
	tokens float64
	at     clock.Instant // when tokens was right
}

// NewBucket returns a full bucket that gains rate bytes a second, up to burst.
func NewBucket(rate, burst float64) Bucket { return Bucket{rate: rate, burst: burst, tokens: burst} }

// Level is how many bytes are in the bucket. Time that seems to run backwards, because callers asked for it in
// another order than they came, changes nothing.
func (b *Bucket) Level(now clock.Instant) float64 {
	if now > b.at {
		b.tokens = min(b.burst, b.tokens+b.rate*now.Sub(b.at).Seconds())
		b.at = now
	}
	return b.tokens
}

// Take removes n bytes.
func (b *Bucket) Take(n int) { b.tokens -= float64(n) }

// Positive is when the bucket will be above zero.
func (b *Bucket) Positive(now clock.Instant) clock.Instant {
	if b.Level(now) > 0 {
		return now
	}
	return now.Add(time.Duration((1-b.tokens)/b.rate*1e9) + 1)
}
