package limiter

import (
	"container/list"
	"time"
)

// line orders the calls that wait for capacity. Only the call that has the turn watches for capacity, and the others
// wait for the turn. So the end of an update wakes one goroutine, however many are waiting.
type line struct {
	taken    bool      // a call has the turn
	waiters  list.List // of waiter, the oldest first
	lastLate time.Time // see NoteLateCall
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
