package client

import (
	"context"
	"time"

	"github.com/primebft/prime/internal/rpc/outcome"
)

// runTimers calls review whenever a timer is due. It sleeps while nothing is pending.
func (c *Client) runTimers(life context.Context) {
	timer := time.NewTimer(c.retryInterval())
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.queue.due:
		case <-life.Done():
			return
		}
		if next, any := c.review(time.Now()); any {
			timer.Reset(time.Until(next))
		}
	}
}

// reviewPeriod returns the longest time between two reviews while updates are pending.
func (c *Client) reviewPeriod() time.Duration { return min(c.retryInterval(), c.callTimeout()) / 4 }

// review looks at every pending update and says when the next is due.
func (c *Client) review(now time.Time) (next time.Time, any bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next = now.Add(c.reviewPeriod())
	if c.numbers.SurveyExpired(now) {
		c.endSurvey()
	}
	for p := c.queue.first; p != nil; {
		at := p
		p = p.next // before at is removed
		c.reviewUpdate(at, now)
		timers := [...]time.Time{at.verdictAt, at.expires, at.route.RetryAt(), at.route.CopyAt(), at.copies.deadline(),
			at.askAt()}
		for _, t := range timers {
			if t.After(now) && t.Before(next) {
				next = t
			}
		}
	}
	if c.limiter.MayRise() {
		c.wake()
	}
	c.queue.reviewAt, any = next, c.queue.first != nil || c.numbers.Surveying()
	if !any {
		c.queue.reviewAt = time.Time{}
	}
	return next, any
}

// reviewUpdate acts on the timers of one update.
func (c *Client) reviewUpdate(p *Pending, now time.Time) {
	reached := func(t time.Time) bool { return !t.IsZero() && !now.Before(t) }
	if reached(p.askAt()) {
		c.askAll(p)
	}
	switch {
	case reached(p.verdictAt) && p.update.State() == outcome.Settling:
		p.update.Settle(c.group())
		c.conclude(p)
	case reached(p.expires):
		c.giveUp(p, context.DeadlineExceeded)
	case c.awaitCopy(p, now): // it was executed, so no other replica needs it
	case p.route.Due(now):
		c.router.Tick(c.routed(p), now)
	}
}
