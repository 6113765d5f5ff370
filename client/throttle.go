package client

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
)

// shedShare is the fraction of Config.Retry after which an update over the limit fails. The delay keeps a program that
// retries without a pause from spinning.
const shedShare = 20

// maxShedding is how many updates may wait for that delay. SubmitAsync blocks beyond it, as it does at a full window.
const maxShedding = 1024

// throttle limits the pending updates of a client that has found every replica overloaded. Without it, each excess
// update would be signed, sent to every replica and refused by each, which takes CPU time from the other updates.
//
// The limit falls when a second correct replica refuses an update, and rises when an update ends without that. So f
// Byzantine replicas and one overloaded replica can neither start the throttle nor keep it going.
type throttle struct {
	limit int       // of pending updates
	until time.Time // when the limit ends; zero if there is none
}

// active reports whether there is a limit.
func (t *throttle) active() bool {
	if !t.until.IsZero() && !time.Now().Before(t.until) {
		*t = throttle{}
	}
	return !t.until.IsZero()
}

// congested reports whether two correct replicas, or all of a smaller cluster, have refused p as overloaded.
func (c *Client) congested(p *Pending) bool {
	return p.refusals[clientwire.Overloaded].Len() >= min(c.enough()+1, len(c.links))
}

// throttleRefusal lowers and prolongs the limit after a refusal of p, or starts it if p fails with this refusal.
func (c *Client) throttleRefusal(p *Pending, fails bool) {
	if c.congested(p) && (c.throttle.active() || fails) {
		if !c.throttle.active() {
			c.throttle.limit = len(c.open)
		}
		c.throttle = throttle{max(1, c.throttle.limit-1), time.Now().Add(c.config().Retry)}
	}
}

// throttleEnd raises the limit if p ends without a sign of overload.
func (c *Client) throttleEnd(p *Pending) {
	if c.throttle.active() && !c.congested(p) {
		c.throttle.limit++
	}
}

// exceedsThrottle reports whether p is a new update that must not be sent. Urgent updates, such as the lease renewals
// of prime-etcd, are always sent.
func (c *Client) exceedsThrottle(p *Pending) bool {
	return p.seq == 0 && !p.urgent && c.throttle.active() && len(c.open) >= c.throttle.limit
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
	time.AfterFunc(c.config().Retry/shedShare, func() {
		<-c.shedding
		close(p.done)
	})
	return nil
}
