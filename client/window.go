package client

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
)

// awaitCapacity waits until p fits, but not beyond its deadline. The caller holds c.mu, which is released meanwhile.
func (c *Client) awaitCapacity(ctx context.Context, p *Pending) error {
	if c.fits(p) {
		return nil
	}
	if !p.expires.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.expires)
		defer cancel()
	}
	if p.seq == 0 && !c.windowOpen() {
		c.mu.Unlock()
		select {
		case c.turn <- struct{}{}:
			c.mu.Lock()
			_ = c.await(ctx, c.windowOpen) // the next call returns the same error
			<-c.turn                       // a call that waits only for buffer space must not hold up smaller updates
		case <-ctx.Done():
			c.mu.Lock()
		}
	}
	return c.await(ctx, func() bool { return c.fits(p) })
}

// await waits until ready returns true, or no update can be submitted. It releases c.mu meanwhile.
func (c *Client) await(ctx context.Context, ready func() bool) error {
	for {
		if err := c.refusal(ctx); err != nil || ready() {
			return err
		}
		if c.room == nil {
			c.room = make(chan struct{})
		}
		changed := c.room
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
}

// refusal returns the reason why no update can be submitted with ctx, or nil. The caller holds c.mu.
func (c *Client) refusal(ctx context.Context) error {
	switch {
	case c.closed:
		return ErrClosed
	case c.removed:
		return ErrNotAdmitted
	case ctx.Err() != nil:
		return fmt.Errorf("client: not submitted: %w", ctx.Err())
	}
	return nil
}

// enter waits for capacity, numbers the update and adds it to the pending ones, unless it exceeds the throttle.
func (c *Client) enter(ctx context.Context, p *Pending) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.refusal(ctx); err != nil || c.exceedsThrottle(p) {
		return err
	}
	if err := c.awaitCapacity(ctx, p); err != nil {
		return err
	}
	if p.seq == 0 {
		p.seq, c.gave = c.numbers.Give(), true
	} else if _, ok := c.open[p.seq]; ok {
		return fmt.Errorf("client: update %d is already in flight", p.seq)
	} else if last := c.numbers.Last(); p.seq > last && (c.gave || p.seq > last+clientwire.Ahead) {
		return fmt.Errorf("client: update %d was not submitted before", p.seq)
	} else {
		c.numbers.Reach(p.seq) // of an earlier start, by a clock that was ahead of this one's
	}
	if len(c.open) == 0 {
		signal(c.due)
	}
	c.open[p.seq], p.began = p, time.Now()
	c.queue.insert(p)
	c.bytes += p.size
	return nil
}

// fits reports whether there is room for p: in memory, and for a new number in the session's window, so that no number falls
// out of it before its outcome is known.
func (c *Client) fits(p *Pending) bool {
	if c.bytes > 0 && c.bytes+p.size > c.config().BufferBytes {
		return false
	}
	if p.seq != 0 {
		return len(c.open) < 2*c.config().Window
	}
	return c.windowOpen()
}

// windowOpen reports whether the next number is within the session window of the oldest pending update.
func (c *Client) windowOpen() bool {
	next := c.numbers.Last() + 1
	return c.queue.first == nil || next < c.queue.first.seq || next-c.queue.first.seq < uint64(c.config().Window)
}
