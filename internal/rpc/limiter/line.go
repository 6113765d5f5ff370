package limiter

import (
	"container/list"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

// line orders the calls that wait for capacity. Only the call that has the turn watches for capacity, and the others
// wait for the turn. So the end of an update wakes one goroutine, however many are waiting.
type line struct {
	taken    bool      // a call has the turn
	waiters  list.List // of waiter, the oldest first
	lastLate time.Time // see NoteLateCall

	watchers list.List // of watcher, the oldest first
	entered  uint64    // how many updates have become pending
}

// MaxOvertakes is how many updates may become pending ahead of a call that watches for capacity, before they yield.
const MaxOvertakes = 256

// watcher is a call that watches for capacity: it has the turn, or needs something that the line does not wait for.
type watcher struct {
	*Call
	entered uint64        // line.entered when it began to watch
	resumed chan struct{} // has a token when it may no longer have to yield
}

type waiter struct {
	*Call
	granted chan struct{}
}

// Ticket is a call's place in the line.
type Ticket struct {
	Granted <-chan struct{} // closed when the call has the turn
	place   *list.Element
}

// TakeTurn gives the turn to a call if it is free. Otherwise the call joins the line, waits for the ticket for as long
// as it wants, and then calls LeaveLine. A call that has got the turn in either way must call PassTurn.
func (l *Limiter) TakeTurn(call *Call) (ticket Ticket, hasTurn bool) {
	if !l.line.taken {
		l.line.taken = true
		return Ticket{}, true
	}
	granted := make(chan struct{})
	return Ticket{granted, l.line.waiters.PushBack(waiter{call, granted})}, false
}

// LeaveLine ends the wait for a ticket. The call may have got the turn even if it stopped waiting for another reason.
func (l *Limiter) LeaveLine(ticket Ticket) (hasTurn bool) {
	select {
	case <-ticket.Granted:
		return true
	default:
		l.line.waiters.Remove(ticket.place)
		return false
	}
}

// PassTurn gives the turn to the next call, or frees it.
//
// The oldest call is next, unless calls are missing their deadlines. Not all can be served then, and the newest is
// next: otherwise every call would wait for almost its whole timeout, until long after the overload. The oldest call
// is still next if it has waited longer than the newest call's timeout, or impatient calls could starve it.
func (l *Limiter) PassTurn(now time.Time) {
	waiters := &l.line.waiters
	next := waiters.Front()
	if next == nil {
		l.line.taken = false
		return
	}
	oldest, newest := next.Value.(waiter), waiters.Back().Value.(waiter)
	starving := now.Sub(oldest.start) > newest.deadline.Sub(newest.start)
	if now.Sub(l.line.lastLate) < l.cfg.Retry && !starving {
		next = waiters.Back()
	}
	close(waiters.Remove(next).(waiter).granted)
}

// NoteLateCall records that a call has run out of time while it waited. This reverses the line for a retry interval.
func (l *Limiter) NoteLateCall(now time.Time) { l.line.lastLate = now }

// InLine returns how many calls have the turn or wait for it.
func (l *Limiter) InLine() int {
	if !l.line.taken {
		return 0
	}
	return 1 + l.line.waiters.Len()
}

// Watch records that a call watches for capacity, until stop is called. A call that must yield sleeps on resumed.
func (l *Limiter) Watch(call *Call) (resumed <-chan struct{}, stop func()) {
	w := watcher{call, l.line.entered, make(chan struct{}, 1)}
	place := l.line.watchers.PushBack(w)
	return w.resumed, func() {
		hadPriority := l.line.priority() == call
		l.line.watchers.Remove(place)
		if hadPriority {
			l.line.resume()
		}
	}
}

// resume wakes the next call that has priority, or all watchers if there is none.
func (l *line) resume() {
	for e := l.watchers.Front(); e != nil; e = e.Next() {
		chans.Wake(e.Value.(watcher).resumed)
		if l.priority() != nil {
			return
		}
	}
}

// NoteEntered records that an update has become pending.
func (l *Limiter) NoteEntered() { l.line.entered++ }

// MustYield reports whether a call must leave free capacity to another, which has been overtaken MaxOvertakes times.
func (l *Limiter) MustYield(call *Call) bool {
	first := l.line.priority()
	return first != nil && first != call
}

// priority returns the oldest watcher if it may no longer be overtaken, or nil.
func (l *line) priority() *Call {
	if first := l.watchers.Front(); first != nil && l.entered-first.Value.(watcher).entered >= MaxOvertakes {
		return first.Value.(watcher).Call
	}
	return nil
}
