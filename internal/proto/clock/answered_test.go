package clock

import (
	"testing"
	"time"
)

// TestAnswered: the next waits for its interval and for the answer to the last, and for no answer longer than
// Patience.
func TestAnswered(t *testing.T) {
	t.Parallel()
	const ms = Instant(time.Millisecond)
	a := Answered{Pacer: Pacer{Interval: time.Millisecond}, Patience: Patience, Most: 1}
	if !a.Due(0) {
		t.Error("the first has to wait")
	}
	a.Done(0)
	if a.Next() != Instant(Patience) {
		t.Errorf("without an answer the next goes after %v, want %v", time.Duration(a.Next()), Patience)
	}
	a.Answer(0)
	if a.Next() != ms {
		t.Errorf("with an answer the next goes after %v, want its interval", time.Duration(a.Next()))
	}
	a.Interval = 30 * time.Millisecond
	if a.Done(ms); a.Next() != 31*ms {
		t.Errorf("the next goes at %v, want 31ms: the interval is longer than the patience", time.Duration(a.Next()))
	}
	a.Interval = 0
	if a.Answer(0); a.Next() != 31*ms {
		t.Errorf("the next goes at %v, want 31ms", time.Duration(a.Next()))
	}
	if a.Done(40 * ms); !a.Due(40 * ms) {
		t.Error("what has no interval waits for an answer")
	}
	b := Answered{Pacer: Pacer{Interval: time.Millisecond}, Patience: Patience, Most: 2}
	if b.Done(0); b.Next() != ms {
		t.Errorf("the second goes at %v, want 1ms: only one is under way", time.Duration(b.Next()))
	}
	if b.Done(ms); b.Next() != ms+Instant(Patience) {
		t.Errorf("the third goes at %v, want %v after the second: two are under way", time.Duration(b.Next()), Patience)
	}
	if b.Answer(1); b.Next() != 2*ms {
		t.Errorf("the third goes at %v, want 2ms: one is answered", time.Duration(b.Next()))
	}
}
