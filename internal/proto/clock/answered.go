package clock

import "time"

// Patience is how long an Answered waits at most, whatever is under way. Between machines of one site an answer
// is there much sooner, and between sites things are spaced further apart anyway. With 8 ms, overloaded machines
// order fewer updates. Making requests wait in the same way was tried and gained nothing.
const Patience = 16 * time.Millisecond

// Answered is a Pacer for what is answered: when Most are under way the next waits for an answer, for Patience
// at most. So replicas that take long, because their machines have too much to do, send fewer and larger
// messages. Without an Interval it never holds anything up.
type Answered struct {
	Pacer
	Patience time.Duration
	Most     int
	open     int     // those that are under way
	until    Instant // an answer is waited for; 0: none is
}

// Due reports whether it may happen now.
func (a *Answered) Due(now Instant) bool { return now >= a.Next() }

// Done says that it happened now.
func (a *Answered) Done(now Instant) {
	a.Pacer.Done(now)
	if a.open++; a.open >= a.Most && a.Interval > 0 {
		a.until = now.Add(a.Patience)
	}
}

// Answer says that all but the last so many are answered.
func (a *Answered) Answer(open int) {
	if a.open = max(0, min(a.open, open)); a.open < a.Most {
		a.until = 0
	}
}

// Next is the earliest instant at which it may happen.
func (a *Answered) Next() Instant { return max(a.Pacer.Next(), a.until) }
