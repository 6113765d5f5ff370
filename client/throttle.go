package client

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/rpc/outcome"
)

// shedShare is the fraction of Config.Retry after which an update over the limit fails. The delay keeps a program that
// retries without a pause from spinning.
const shedShare = 20

// promptShare is the fraction of Config.Retry within which an update must end to raise the limit. By default that is as
// long as an overloaded replica keeps an update in its queue.
const promptShare = 4

// slowRise is how many slower updates that no replica has refused raise the limit by one, in a period with congestion.
const slowRise = 4

// cautiousPeriods is the number of periods without congestion in which the limit rises by a quarter. After that it
// doubles, so that a client recovers even if a slow replica or network keeps its updates from completing promptly.
const cautiousPeriods = 4

// maxShedding is how many updates may wait for that delay. SubmitAsync blocks beyond it, as it does at a full window.
const maxShedding = 1024

// throttle limits the pending updates of a client that has found every replica overloaded. Without it, each excess
// update would be signed, sent to every replica and refused by each, which takes CPU time from the other updates.
//
// The limit falls when a second correct replica refuses an update, and otherwise rises. So f Byzantine replicas and one
// overloaded replica can neither start the throttle nor keep the limit down. Refusals arrive seconds after the excess
// that caused them, so at first the limit rises quickly only while updates do not wait in queues.
type throttle struct {
	limit    int       // of pending updates
	until    time.Time // end of the current period of Config.Retry; zero if there is no limit
	exceeded bool      // an update was shed or delayed in this period
	quiet    int       // periods since the last congestion
	admitted int       // slow updates that no replica has refused
}

// throttled reports whether there is a limit. After a period without congestion, the limit ends if the program kept
// below it, and otherwise rises: ending it then would release the whole overload again.
func (c *Client) throttled() bool {
	t := &c.throttle
	if t.until.IsZero() {
		return false
	}
	for now := time.Now(); !now.Before(t.until); {
		if !t.exceeded || t.limit >= c.config().Window {
			*t = throttle{}
			return false
		}
		rise := t.limit/4 + 1
		if t.quiet >= cautiousPeriods {
			rise = t.limit
		}
		*t = throttle{limit: t.limit + rise, until: t.until.Add(c.retryInterval()), quiet: t.quiet + 1}
	}
	return true
}

// congested reports whether two correct replicas, or all of a smaller cluster, have refused p as overloaded.
func (c *Client) congested(p *Pending) bool {
	return p.update.Overloaded().Len() >= min(c.enough()+1, len(c.links))
}

// throttleRefusal prolongs the limit after a refusal of p, or starts it if this was the last replica. Each update
// lowers it once, so that it does not fall below the number of updates that replicas have admitted.
func (c *Client) throttleRefusal(p *Pending, last bool) {
	active := c.throttled()
	if !c.congested(p) || !active && !last {
		return
	}
	t := &c.throttle
	if !active {
		t.limit = len(c.open)
	}
	if !p.congested {
		t.limit, p.congested = max(1, min(t.limit, c.config().Window)-1), true
	}
	t.until, t.quiet = time.Now().Add(c.retryInterval()), 0
}

// throttleEnd raises the limit if p ends without a sign of overload.
func (c *Client) throttleEnd(p *Pending) {
	switch t := &c.throttle; {
	case !c.throttled() || p.congested || c.congested(p) || p.update.State() == outcome.Unsent:
	case time.Since(p.began) < c.retryInterval()/promptShare:
		t.limit++
	case p.update.Overloaded() == 0 && time.Now().Before(p.deadline):
		if t.admitted++; t.quiet > 0 || t.admitted%slowRise == 0 {
			t.limit++
		}
	}
}

// throttles reports whether p is subject to a limit. Urgent updates, such as the lease renewals of prime-etcd, are
// always sent. So are resumed ones that new updates could push out of the session window.
func (c *Client) throttles(p *Pending) bool {
	return !p.claims && !p.urgent && !c.repeats(p) && c.throttled()
}

// exceedsThrottle reports whether p must not be sent, and notes that.
func (c *Client) exceedsThrottle(p *Pending) bool {
	if !c.throttles(p) || len(c.open) < c.throttle.limit {
		return false
	}
	c.throttle.exceeded = true
	return true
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
