package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/rpc/outcome"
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
	admitted := func() bool { return (p.again || c.windowOpen() && c.canNumber(p)) && !c.delayed(p) }
	// An urgent update must not queue behind those that the throttle delays, nor the backlog behind later calls.
	if (p.seq == 0 || p.again) && !admitted() && !p.urgent && !p.postponed() && c.takeTurn(ctx, p) {
		_ = c.await(ctx, admitted) // the next call returns the same error
		c.passTurn()               // a call that waits only for buffer space must not hold up smaller updates
	}
	err := c.await(ctx, func() bool { return c.fits(p) })
	late := err == nil && c.tooLate(p) || errors.Is(err, context.DeadlineExceeded)
	if late {
		c.line.missed = time.Now()
	}
	switch {
	case late && err == nil && p.seq == 0 && !p.urgent:
		return ErrOverloaded
	case late && p.again && c.throttles(p):
		return &OutcomeUnknownError{p.seq, fmt.Errorf("%w (%w)", outcome.ErrCongested, context.DeadlineExceeded)}
	case !errors.Is(err, context.DeadlineExceeded):
		return err
	case p.seq == 0 && !c.hasNumber():
		return fmt.Errorf("%w: %w", err, errNoNumbers)
	}
	return fmt.Errorf("%w: %w", err, errFull)
}

// await waits until ready returns true, or no update can be submitted. It releases c.mu meanwhile.
func (c *Client) await(ctx context.Context, ready func() bool) error {
	for failure := c.blocks.failure; ; {
		if err := c.refusal(ctx); err != nil || ready() {
			return err
		}
		if c.blocks.failure != failure {
			return c.blocks.failure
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
	case c.removed, c.reports.readOnly:
		return ErrNotAdmitted
	case ctx.Err() != nil:
		return fmt.Errorf("client: not submitted: %w", ctx.Err())
	}
	return nil
}

// enter waits for capacity, numbers the update and adds it to the pending ones, unless it is to be shed.
func (c *Client) enter(ctx context.Context, p *Pending) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.refusal(ctx); err != nil || p.failFast && !p.again && c.exceedsThrottle(p) {
		return err
	}
	if err := c.awaitCapacity(ctx, p); err != nil {
		return err
	}
	if p.seq == 0 {
		p.seq, c.gave = c.takeNumber(), true
	} else if err := c.resumeNumber(p.seq); err != nil {
		return err
	}
	c.add(p)
	return nil
}

// add makes an update with a number pending, before that number is revealed. The caller holds c.mu.
func (c *Client) add(p *Pending) {
	p.update.Born, p.update.Owned = c.reports.position, p.again || c.numbering == byBlocks
	p.update.Earlier = c.reports.last
	p.baseline = c.currentBaseline()
	if p.again {
		p.update.Resume()
	}
	c.sharing.use(p.seq)
	if p.again || !slices.Contains(c.watched, claim.TopicOf(p.seq)) {
		c.watch(p.seq)
	}
	if len(c.open) == 0 {
		signal(c.due)
	}
	c.open[p.seq], p.began = p, time.Now()
	c.queue.insert(p)
	c.bytes += p.size
}

// fits reports whether there is room for p: in memory, and for a new number in the session's window, so that no number falls
// out of it before its outcome is known.
func (c *Client) fits(p *Pending) bool {
	if c.bytes > 0 && c.bytes+p.size > c.config().BufferBytes {
		return false
	}
	if p.seq != 0 {
		return len(c.open) < 2*c.config().Window && !c.delayed(p)
	}
	return c.windowOpen() && c.canNumber(p) && !c.delayed(p)
}

// delayed reports whether p has to wait for the throttle.
func (c *Client) delayed(p *Pending) bool { return (!p.failFast || p.again) && c.exceedsThrottle(p) }

// wake has the waiting calls check their conditions again. The caller holds c.mu.
func (c *Client) wake() {
	if c.room != nil {
		close(c.room)
		c.room = nil
	}
}

// windowOpen reports whether the next number is within the session window of the oldest pending update.
func (c *Client) windowOpen() bool {
	if c.numbering == byBlocks { // blocks are far apart, and their rules need no limit on the distance
		return len(c.open) < c.config().Window
	}
	next := c.numbers.Last() + 1
	return c.queue.first == nil || next < c.queue.first.seq || next-c.queue.first.seq < uint64(c.config().Window)
}
