package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
)

// backlog counts the updates that SubmitAsync has accepted while the client had no sequence number. They get their
// numbers in order, before later calls that are not urgent. It is guarded by Client.mu.
type backlog struct {
	count, bytes int
	last         chan struct{} // closed when the newest update and all before it have left
}

// postpone puts p into the backlog if it lacks only a number, and reports whether it did. A Noted update is not
// postponed, because its caller expects the note before SubmitAsync returns.
func (c *Client) postpone(ctx context.Context, p *Pending, payload []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, cfg := &c.backlog, c.config()
	if p.note != nil || c.numbers.Available() || c.refusal(ctx) != nil || c.limiter.Throttled(time.Now()) {
		return false
	}
	// One of the open updates is the claim, unless that has yet to start.
	pending, pendingBytes := max(len(c.open)-1, 0), max(c.queue.bytes-claim.Size, 0)
	if pending+b.count >= cfg.Window || pendingBytes+b.bytes+p.size > cfg.BufferBytes {
		return false
	}
	previous, left, copied := b.last, make(chan struct{}), bytes.Clone(payload)
	if previous == nil {
		previous = released
	}
	*b = backlog{b.count + 1, b.bytes + p.size, left}
	p.numbered = make(chan struct{})
	c.running.Go(func() {
		c.startAfter(ctx, previous, p, copied)
		<-previous
		c.mu.Lock()
		defer c.mu.Unlock()
		b.count, b.bytes = b.count-1, b.bytes-p.size
		close(left)
		c.wake()
	})
	return true
}

// startAfter starts a postponed update when the previous one has left the backlog, or fails it without a number.
func (c *Client) startAfter(ctx context.Context, previous <-chan struct{}, p *Pending, payload []byte) {
	defer close(p.numbered)
	limited, cancel := context.WithDeadline(ctx, p.call.Deadline())
	defer cancel()
	select {
	case <-previous:
	case <-limited.Done():
	}
	err := notSubmitted(limited.Err())
	if err == nil {
		err = c.start(ctx, p, payload)
	}
	if err != nil && p.seq == 0 { // start has ended an update with a number
		p.err = err
		p.done.release()
	}
}

// notSubmitted returns the error of a postponed update for that of its context.
func notSubmitted(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("client: not submitted: %w: %w", err, errNoNumbers)
	}
	return fmt.Errorf("client: not submitted: %w", err)
}

// canNumber reports whether p may take a number now. The caller holds c.mu.
func (c *Client) canNumber(p *Pending) bool {
	return c.numbers.Available() && c.ordering.inFlight == nil &&
		(c.backlog.count == 0 || p.postponed() || p.route.Urgent)
}

func (p *Pending) postponed() bool { return p.numbered != nil }
