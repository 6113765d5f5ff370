package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/rpc/numbering"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// This file makes a call wait until the session window, the buffer and the limiter allow its update. A waiting call is
// in one of these states. The end of an update wakes only the watching calls, and the one that has the turn.
//
//	state     the call waits for                                 it then
//	in line   the turn                                           watches, with the turn
//	watching  with the turn: the window, a number, the throttle  passes the turn on, and watches without it
//	          without the turn: all these, and buffer space      becomes pending
//	yielding  a watching call that has been overtaken too often  watches again
//
// A yielding call keeps the turn, so that the line keeps its order, unless a FailFast call is in the line.

const (
	// shedShare is the fraction of Config.Retry after which a FailFast update over the throttle's limit fails. The
	// delay keeps a program that retries without a pause from spinning.
	shedShare = 20
	// maxShedding is how many updates may wait for that delay. SubmitAsync blocks beyond it, as at a full window.
	maxShedding = 1024
)

// awaitCapacity waits until p fits, but not beyond its deadline. The caller holds c.mu, which is released meanwhile.
func (c *Client) awaitCapacity(ctx context.Context, p *Pending) error {
	behind := c.behindLine(p)
	if !behind && c.fits(p) {
		return nil
	}
	if !p.expires.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.expires)
		defer cancel()
	}
	admitted := func() bool {
		return (p.again || c.windowOpen() && c.canNumber(p)) && !c.delayed(p) && (!c.yields(p) || c.failFastInLine > 0)
	}
	// An urgent update must not queue behind those that the throttle delays, nor the backlog behind later calls.
	if (p.seq == 0 || p.again) && (behind || !admitted()) && !p.route.Urgent && !p.postponed() {
		c.awaitInLine(ctx, p, admitted) // a call that waits only for buffer space must not hold up smaller updates
	}
	c.ordering.outsideLine++
	err := c.watchCapacity(ctx, p, func() bool { return c.fits(p) }, func() bool { return c.yields(p) })
	c.ordering.outsideLine--
	now := time.Now()
	late := err == nil && c.limiter.TooLate(&p.call, now) || errors.Is(err, context.DeadlineExceeded)
	if late {
		c.limiter.NoteLateCall(now)
	}
	switch {
	case late && err == nil && p.seq == 0 && !p.route.Urgent:
		return ErrOverloaded
	case late && p.again && !p.bypassesThrottle(c.numbers.Mode()) && c.limiter.Throttled(now):
		return &OutcomeUnknownError{p.seq, fmt.Errorf("%w (%w)", outcome.ErrCongested, context.DeadlineExceeded)}
	case !errors.Is(err, context.DeadlineExceeded):
		return err
	case p.seq == 0 && !c.numbers.Available():
		return fmt.Errorf("%w: %w", err, errNoNumbers)
	}
	return fmt.Errorf("%w: %w", err, errFull)
}

// behindLine reports whether free capacity belongs to calls that are in the line, and have not woken up yet. A resumed
// update competes with them only under the throttle. A FailFast call waits neither for the throttle (see sheds), nor
// for a line that is yielding.
func (c *Client) behindLine(p *Pending) bool {
	if c.limiter.InLine() == 0 || p.bypassesThrottle(c.numbers.Mode()) || p.postponed() {
		return false
	}
	if c.limiter.Throttled(time.Now()) {
		return c.patient(p)
	}
	return !p.again && (c.patient(p) || !c.limiter.MustYield(&p.call))
}

// watchCapacity is like await, and limits how many updates overtake p meanwhile. While dormant returns true, only the
// end of another call's priority wakes p.
func (c *Client) watchCapacity(ctx context.Context, p *Pending, ready, dormant func() bool) error {
	resumed, stop := c.limiter.Watch(&p.call)
	defer stop()
	return c.awaitEvents(ctx, p.seq == 0, ready, dormant, resumed)
}

// awaitInLine is like await, but first waits for the call's turn. The caller's next await reports any error.
func (c *Client) awaitInLine(ctx context.Context, p *Pending, ready func() bool) {
	if p.failFast {
		c.failFastInLine++
		defer func() { c.failFastInLine-- }()
	}
	ticket, hasTurn := c.limiter.TakeTurn(&p.call)
	if !hasTurn {
		c.mu.Unlock()
		select {
		case <-ticket.Granted:
		case <-ctx.Done():
		}
		c.mu.Lock()
		hasTurn = c.limiter.LeaveLine(ticket)
	}
	if hasTurn {
		_ = c.watchCapacity(ctx, p, ready, never)
		c.limiter.PassTurn(time.Now())
	}
}

// await waits until ready returns true, or no update can be submitted. It releases c.mu meanwhile.
func (c *Client) await(ctx context.Context, ready func() bool) error {
	return c.awaitEvents(ctx, true, ready, never, nil)
}

func never() bool { return false }

// awaitEvents is like await, and also wakes up for resumed. It ignores changes of the queue while dormant returns true.
// A failed claim ends the wait only if the call needs a number, and none is left.
func (c *Client) awaitEvents(ctx context.Context, needsNumber bool, ready, dormant func() bool,
	resumed <-chan struct{}) error {
	for failure := c.claimFailure; ; {
		if err := c.refusal(ctx); err != nil || ready() {
			return err
		}
		if c.claimFailure != failure && needsNumber && !c.numbers.Available() {
			return c.claimFailure
		}
		failure = c.claimFailure
		if c.queueChanged == nil {
			c.queueChanged = make(chan struct{})
		}
		changed := c.queueChanged
		if dormant() {
			changed = nil
		}
		c.mu.Unlock()
		select {
		case <-changed:
		case <-resumed:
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
	case c.floor.err != nil:
		return c.floor.err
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
	if err := c.refusal(ctx); err != nil || c.sheds(p) {
		return err
	}
	if err := c.awaitCapacity(ctx, p); err != nil {
		return err
	}
	if p.seq == 0 {
		p.seq = c.numbers.Take()
	} else if err := c.numbers.Resume(p.seq, c.clusterTime()); err != nil {
		return fmt.Errorf("client: %w", err)
	}
	c.limiter.NoteEntered()
	c.add(p)
	return nil
}

// add makes an update with a number pending, before that number is revealed. The caller holds c.mu.
func (c *Client) add(p *Pending) {
	p.update.Born, p.update.Owned = c.reports.position, p.again || c.numbers.Mode() == numbering.ByBlocks
	p.update.Earlier = c.reports.last
	p.baseline = c.currentBaseline()
	if p.again {
		p.update.Resume()
	}
	c.numbers.NotePending(p.seq)
	if p.again || !slices.Contains(c.watched, claim.TopicOf(p.seq)) {
		c.watch(p.seq)
	} else {
		c.watchEarly(p.seq, time.Now())
	}
	c.open[p.seq], p.began = p, time.Now()
	c.queue.insert(p)
	c.queue.ReviewBy(p.began.Add(c.reviewPeriod()))
	if !p.expires.IsZero() {
		c.queue.ReviewBy(p.expires)
	}
	c.beginReplyWait(p)
}

// fits reports whether there is room for p: in memory, and for a new number in the session's window, so that no number falls
// out of it before its outcome is known.
func (c *Client) fits(p *Pending) bool {
	if c.yields(p) || c.queue.bytes > 0 && c.queue.bytes+p.size > c.bufferFor(p) {
		return false
	}
	if p.seq != 0 {
		return len(c.open) < 2*c.config().Window && !c.delayed(p)
	}
	return c.windowOpen() && c.canNumber(p) && !c.delayed(p)
}

// bufferFor returns how much of the buffer p may fill. Urgent and FailFast updates never yield, so they leave space for
// a call that has been overtaken too often, unless that would take most of the buffer.
func (c *Client) bufferFor(p *Pending) int {
	cfg := c.config()
	if c.limiter.MustYield(&p.call) && cfg.UpdateBytes <= cfg.BufferBytes/2 {
		return cfg.BufferBytes - cfg.UpdateBytes
	}
	return cfg.BufferBytes
}

// patient reports whether p may be held back although the window and the buffer have space for it.
func (c *Client) patient(p *Pending) bool {
	return (!p.failFast || p.again) && !p.bypassesThrottle(c.numbers.Mode())
}

// delayed reports whether p has to wait for the throttle.
func (c *Client) delayed(p *Pending) bool {
	return c.patient(p) && !c.limiter.Admit(len(c.open), time.Now())
}

// yields reports whether p has to wait for a call that has been overtaken too often. That call may itself be waiting
// for the backlog, which therefore does not yield.
func (c *Client) yields(p *Pending) bool {
	return c.limiter.MustYield(&p.call) && c.patient(p) && !p.postponed()
}

// sheds reports whether p is a FailFast update for which the throttle leaves no capacity after the calls in the line.
func (c *Client) sheds(p *Pending) bool {
	return p.failFast && !p.again && !p.bypassesThrottle(c.numbers.Mode()) &&
		!c.limiter.Admit(len(c.open)+c.limiter.InLine(), time.Now())
}

// bypassesThrottle reports whether p is always sent. That holds for urgent updates, such as the lease renewals of
// prime-etcd, and for resumed ones that new updates could push out of the session window.
func (p *Pending) bypassesThrottle(mode numbering.Mode) bool {
	return p.claims || p.route.Urgent || p.repeats(mode)
}

// shed fails an update that was neither numbered nor sent. It returns an error if the context, the update's deadline
// or Close ends the wait for a place among the maxShedding updates. The caller does not hold c.mu.
func (c *Client) shed(ctx context.Context, p *Pending) error {
	var expired <-chan time.Time
	if !p.expires.IsZero() {
		expired = time.After(time.Until(p.expires))
	}
	select {
	case c.shedding <- struct{}{}:
	case <-ctx.Done():
		return fmt.Errorf("client: not submitted: %w", ctx.Err())
	case <-expired:
		return fmt.Errorf("client: not submitted: %w", context.DeadlineExceeded)
	case <-c.life.Done():
		return ErrClosed
	}
	p.err = ErrOverloaded
	time.AfterFunc(c.retryInterval()/shedShare, func() {
		<-c.shedding
		p.done.release()
	})
	return nil
}

// wake has the waiting calls check their conditions again. The caller holds c.mu.
func (c *Client) wake() {
	if c.queueChanged != nil {
		close(c.queueChanged)
		c.queueChanged = nil
	}
}

// windowOpen reports whether the session window allows one more new update.
func (c *Client) windowOpen() bool { return c.numbers.WindowOpen(len(c.open), c.queue.oldest()) }
