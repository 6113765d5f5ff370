package ownclient

import (
	"container/list"
	"context"
	"fmt"

	"github.com/primebft/prime/internal/sys/chans"
)

// numberQueue orders the calls that wait for a number of the session window. The sources take turns, and each source's
// calls keep their order. Only the first call is woken, and it wakes the next one. It is guarded by Client.mu.
type numberQueue struct {
	turns    list.List // of *sourceQueue, the next one first
	bySource map[any]*sourceQueue
}

// sourceQueue holds the waiting calls of one source. It is never empty.
type sourceQueue struct {
	calls list.List // of *queuedCall, the oldest first
	turn  *list.Element
}

type queuedCall struct {
	source any
	wake   chan struct{} // holds a token if the call may be able to continue
	place  *list.Element
}

func (q *numberQueue) add(source any) *queuedCall {
	if q.bySource == nil {
		q.bySource = map[any]*sourceQueue{}
	}
	s := q.bySource[source]
	if s == nil {
		s = new(sourceQueue)
		s.turn, q.bySource[source] = q.turns.PushBack(s), s
	}
	call := &queuedCall{source: source, wake: make(chan struct{}, 1)}
	call.place = s.calls.PushBack(call)
	return call
}

// remove removes a call. Its source keeps its turn unless the call was served.
func (q *numberQueue) remove(call *queuedCall, served bool) {
	s := q.bySource[call.source]
	s.calls.Remove(call.place)
	if s.calls.Len() == 0 {
		q.turns.Remove(s.turn)
		delete(q.bySource, call.source)
	} else if served {
		q.turns.MoveToBack(s.turn)
	}
}

// first returns the call that gets the next number, or nil.
func (q *numberQueue) first() *queuedCall {
	if q.turns.Len() == 0 {
		return nil
	}
	return q.turns.Front().Value.(*sourceQueue).calls.Front().Value.(*queuedCall)
}

// awaitNumber waits until the session window has a number for this call, or the client has ended. The caller holds mu,
// which is released meanwhile.
func (c *Client) awaitNumber(ctx context.Context, source any) error {
	if c.unnumbered.first() == nil && !c.mustWait() {
		return nil
	}
	call := c.unnumbered.add(source)
	defer c.wakeFirst()
	for c.unnumbered.first() != call || c.mustWait() {
		c.mu.Unlock()
		select {
		case <-call.wake:
		case <-ctx.Done():
		}
		c.mu.Lock()
		if ctx.Err() != nil {
			c.unnumbered.remove(call, false)
			return fmt.Errorf("the update has not been accepted: %d updates are in flight, which is the limit of a "+
				"session: %w", c.window.Load(), ctx.Err())
		}
	}
	c.unnumbered.remove(call, true)
	return nil
}

// mustWait reports whether the session window is full, and can still open. The caller holds mu.
func (c *Client) mustWait() bool {
	return c.ended == nil && c.numbers.Last()+1 >= c.oldest+c.window.Load()
}

// wakeFirst wakes the first waiting call if it can continue. The caller holds mu.
func (c *Client) wakeFirst() {
	if call := c.unnumbered.first(); call != nil && !c.mustWait() {
		chans.Wake(call.wake)
	}
}
