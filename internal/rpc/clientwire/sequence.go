package clientwire

import (
	"context"
	"time"
)

// Sequence is the numbers that a client gives to its updates. They start at the calendar time, in microseconds, so
// that they are above those of earlier starts, and rise by one. The calendar may be wrong then, or have been wrong
// before; that shows when the replicas refuse a number, and then the sequence goes on elsewhere.
type Sequence struct {
	first  uint64 // of those without a gap up to last
	last   uint64 // that was given
	before uint64 // last one given before the gap; 0: there was none
}

// Ahead is how far beyond their time replicas take numbers, in microseconds: as far may one of an earlier start be
// above those of this one, because the clock may have been set back since.
const Ahead = uint64(10 * time.Minute / time.Microsecond)

// NewSequence starts at a time.
func NewSequence(now time.Time) Sequence {
	last := uint64(max(0, now.UnixMicro()))
	return Sequence{first: last + 1, last: last}
}

// Last is the last number that was given, or the one before the first.
func (q *Sequence) Last() uint64 { return q.last }

// Give is the next number.
func (q *Sequence) Give() uint64 {
	q.last++
	return q.last
}

// Reach makes the sequence go on after a number of an earlier start, if that is higher.
func (q *Sequence) Reach(number uint64) {
	if number > q.last {
		q.before, q.first, q.last = q.last, number, number
	}
}

// Follow makes the sequence go on where replicas take its numbers, after they have refused one, and reports whether
// it has moved. They take those above next, and say so; refused is 0 when the sequence begins.
//
// A number above next was refused because it is too far ahead of their time: this machine's clock was fast. Then
// numbers become lower, which is safe because none of those that were too high has been executed.
func (q *Sequence) Follow(refused, next uint64) bool {
	switch lower := max(next, q.before); {
	case refused != 0 && (refused < q.first || refused > q.last):
		return false // the sequence has moved since, or the number is another program's
	case refused <= next:
		before := q.last
		q.Reach(next)
		return q.last != before
	case lower+1 >= q.first:
		return false // time is about to come to these numbers
	default:
		*q = Sequence{first: lower + 1, last: lower}
		return true
	}
}

type clockKey struct{}

// WithClock returns a context that gives the client dialled with it another calendar clock. Tests need it, because
// virtual time is the same for all goroutines.
func WithClock(ctx context.Context, now func() time.Time) context.Context {
	return context.WithValue(ctx, clockKey{}, now)
}

// Clock returns the clock of WithClock, or time.Now.
func Clock(ctx context.Context) func() time.Time {
	if now, ok := ctx.Value(clockKey{}).(func() time.Time); ok {
		return now
	}
	return time.Now
}
