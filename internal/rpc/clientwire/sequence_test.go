package clientwire

import (
	"testing"
	"time"
)

// TestSequence: after a refusal numbers go on where the replicas take them, and none is given twice.
func TestSequence(t *testing.T) {
	t.Parallel()
	const now = uint64(1_000_000_000_000_000) // of an even clock, in microseconds
	started := NewSequence(time.UnixMicro(int64(now)))
	for range 5 {
		started.Give()
	}
	for _, c := range []struct {
		name          string
		refused, next uint64
		want          Sequence
	}{
		{"a start above what was used", 0, now - Ahead, started},
		{"a start after a clock that was fast", 0, now + Ahead/2,
			Sequence{first: now + Ahead/2, last: now + Ahead/2, before: now + 5}},
		{"too old", now + 2, now + Ahead, Sequence{first: now + Ahead, last: now + Ahead, before: now + 5}},
		{"too far ahead", now + 2, now - 2*Ahead, Sequence{first: now - 2*Ahead + 1, last: now - 2*Ahead}},
		{"too far ahead, by less than was given", now + 2, now + 1, started},
		{"of earlier numbers", now, now + Ahead, started},
		{"of numbers that another program gave", now + 6, now - 2*Ahead, started},
	} {
		q := started
		if moved := q.Follow(c.refused, c.next); q != c.want || moved != (c.want != started) {
			t.Errorf("%s: %+v (%v), want %+v", c.name, q, moved, c.want)
		}
	}
}
