package client

import (
	"container/list"
	"context"
	"time"
)

// line is the calls that wait for Client.turn. It is guarded by Client.mu.
//
// The oldest call goes first, unless calls are missing their deadlines. Not all can be served then, and the newest goes
// first: otherwise every call would wait for almost its whole timeout, until long after the overload. The oldest
// call still goes first if it has waited longer than the newest call's timeout, or impatient calls could starve it.
type line struct {
	calls  list.List // of waitingCall
	missed time.Time // when a call last ran out of time without being sent
}

type waitingCall struct {
	*Pending
	granted chan struct{} // closed when the call has the turn
}

// takeTurn waits for the turn; false if ctx ends first. The caller holds c.mu, which is released meanwhile.
func (c *Client) takeTurn(ctx context.Context, p *Pending) bool {
	select {
	case c.turn <- struct{}{}:
		return true
	default:
	}
	granted := make(chan struct{})
	place := c.line.calls.PushBack(waitingCall{p, granted})
	c.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	c.mu.Lock()
	select {
	case <-granted:
		return true
	default:
		c.line.calls.Remove(place)
		return false
	}
}

// passTurn gives the turn to the next call. The caller holds c.mu.
func (c *Client) passTurn() {
	next := c.line.calls.Front()
	if next == nil {
		<-c.turn
		return
	}
	oldest, newest := next.Value.(waitingCall), c.line.calls.Back().Value.(waitingCall)
	if time.Since(c.line.missed) < c.retryInterval() && time.Since(oldest.called) <= newest.deadline.Sub(newest.called) {
		next = c.line.calls.Back()
	}
	close(c.line.calls.Remove(next).(waitingCall).granted)
}
