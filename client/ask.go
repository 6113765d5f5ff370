package client

import (
	"context"
	"time"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

// ask sends an update to the next replica, or an urgent one at first to f+1. If no replica can be asked now, one that
// connects later will be. The caller holds c.mu.
func (c *Client) ask(p *Pending) {
	if p.frame == nil {
		return
	}
	p.retry = c.nextRetry(p)
	want := 1
	if p.urgent && p.asked.Len() < c.enough() {
		want = c.enough() - p.asked.Len()
	}
	for range want {
		l := c.nextLink(p)
		if l == nil || !l.send(p.frame) {
			return
		}
		if p.unsure.Has(l.id) {
			p.held = p.held.With(l.id)
		}
		p.asked, p.unsure, p.last = p.asked.With(l.id), p.unsure.With(l.id), l.id
	}
}

// nextRetry returns when to ask another replica. The wait doubles with each replica that may be working on the update,
// because asking more of them adds to their load. Busy replicas double it only once, because an update that waits holds
// up the session's window. Replicas that have executed the update do not count.
func (c *Client) nextRetry(p *Pending) time.Time {
	done := p.executedBy()
	return time.Now().Add(c.config().Retry << min(p.asked.Minus(done).Len(), p.unsure.Minus(done).Len()+1, 4))
}

// nextLink is the first link that is up, round the group from the one after the last that was asked: best one that was never
// asked and has not said anything; else one that was asked but has not replied, unless it just said that it is busy.
func (c *Client) nextLink(p *Pending) *link {
	from := 0
	for i, l := range c.links {
		if l.id == p.last {
			from = i + 1
		} else if p.last == 0 && int(l.id) == p.via {
			from = i
		}
	}
	silent := p.busy()
	for _, tried := range []group.Set{p.asked.Union(p.executedBy()).Union(silent), p.voted.Union(silent)} {
		for i := range c.links {
			if l := c.links[(from+i)%len(c.links)]; !tried.Has(l.id) && l.ready() {
				return l
			}
		}
	}
	return nil
}

// refused handles a replica's refusal: a verdict if f+1 say the same; otherwise somebody else is asked.
func (c *Client) refused(by *link, f clientwire.Refused) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, from := c.open[f.Seq], by.id
	if p == nil || by.gone || p.refusals[f.Why].Has(from) {
		return
	}
	if err := p.refuse(from, f.Why, c.enough()); err != nil {
		if f.Why == clientwire.Expired {
			c.expired(p)
			return
		}
		c.end(p, Result{}, err)
		return
	}
	switch f.Why {
	case clientwire.Duplicate, clientwire.ResultLost: // a replica that still has the result sends it only when asked
		if !c.askedAll(p) {
			c.ask(p)
		} else if retry := c.nextRetry(p); retry.Before(p.retry) {
			p.retry = retry
		}
	case clientwire.Overloaded, clientwire.Closing:
		p.unsure = p.unsure.Without(from)
		fails := c.overloaded(p)
		if c.throttleRefusal(p, fails); fails {
			c.end(p, Result{}, ErrOverloaded)
			return
		}
		// A second copy for a replica that has not answered yet would leave the outcome unknown, even if it refuses.
		if l := c.nextLink(p); l == nil || !p.asked.Has(l.id) || !p.unsure.Has(l.id) {
			c.ask(p)
		}
	default:
		c.ask(p)
	}
}

// overloaded reports whether every replica that can be asked has refused, and everybody who was asked each time: then no
// correct replica has the update. That is never known of a resumed update, whose first copy may still be in flight.
func (c *Client) overloaded(p *Pending) bool {
	busy := p.busy()
	if busy.Len() < c.enough() || p.unsure.Union(p.held) != 0 || p.before || p.again {
		return false
	}
	for _, l := range c.links {
		if !busy.Has(l.id) && l.ready() {
			return false
		}
	}
	return true
}

// linkUp asks a replica that has just connected for everything that nobody could be asked for.
func (c *Client) linkUp() {
	c.mu.Lock()
	if c.renumbering.open() {
		c.askNumbers()
	}
	for p := c.queue.first; p != nil; p = p.next {
		if p.asked == 0 || (p.urgent && p.asked.Len() < c.enough()) {
			c.ask(p)
		}
	}
	c.mu.Unlock()
	signal(c.change)
}

// linkDown asks somebody else for what the lost replica was asked for last. Nobody knows whether it still has what it was asked for, so
// that counts no longer. When all replicas are lost, so may replies be: the first f+1 that are back are asked.
func (c *Client) linkDown(lost *link) {
	c.mu.Lock()
	for p := c.queue.first; p != nil && !lost.gone; p = p.next {
		p.asked = p.asked.Without(lost.id)
		if p.last == lost.id {
			c.ask(p)
		}
		p.urgent = p.urgent || p.asked == 0
	}
	c.mu.Unlock()
	signal(c.change)
}

// askedAll reports whether every replica that is connected has been asked, or has answered without that.
func (c *Client) askedAll(p *Pending) bool {
	for _, l := range c.links {
		if !p.asked.Union(p.executedBy()).Has(l.id) && l.ready() {
			return false
		}
	}
	return true
}

// repeat asks again for what has been waiting too long, and ends what has no time left. It sleeps while nothing is pending.
func (c *Client) repeat(life context.Context) {
	timer := time.NewTimer(c.config().Retry)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-c.due:
		case <-life.Done():
			return
		}
		if next, any := c.review(time.Now()); any {
			timer.Reset(time.Until(next))
		}
	}
}

// review looks at every pending update and says when the next is due.
func (c *Client) review(now time.Time) (next time.Time, any bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next = now.Add(min(c.config().Retry, c.config().Timeout) / 4)
	if c.renumbering.open() && !now.Before(c.renumbering.until) {
		c.renumber()
	}
	for p := c.queue.first; p != nil; {
		at := p
		p = p.next // before at is removed
		switch {
		case at.differ(c.config().F) && !now.Before(at.retry): // the others had time to side with one of them
			c.disbelieve(at)
			continue
		case !at.expires.IsZero() && !now.Before(at.expires):
			c.end(at, Result{}, &OutcomeUnknownError{at.seq, context.DeadlineExceeded})
			continue
		case at.retry.IsZero() || now.Before(at.retry):
		case at.withoutResult().Len() >= c.enough() && c.askedAll(at):
			// A correct replica has executed it, and fewer than f+1 have sent the result, although all were asked.
			c.end(at, Result{}, ErrResultLost)
			continue
		default:
			at.refusals[clientwire.Overloaded], at.refusals[clientwire.Closing] = 0, 0
			c.ask(at)
		}
		if at.retry.After(now) && at.retry.Before(next) {
			next = at.retry
		}
		if !at.expires.IsZero() && at.expires.Before(next) {
			next = at.expires
		}
	}
	return next, c.queue.first != nil || c.renumbering.open()
}
