package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/numbering"
)

// This file waits for sequence numbers, and sends the surveys of package numbering. blocks.go sends its claims.

// prepareNumbers waits for a limited time until the client has a number. The next update reports any failure.
func (c *Client) prepareNumbers(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.await(ctx, c.numbers.Available)
}

// Reserve returns a sequence number that no other call gets, in this process or in another with the same key. It
// submits nothing: pass the number and a payload to [Client.Resume], in any such process and as often as needed.
//
// Use the number at once. After a few seconds, it can expire if its key has claimed 4,096 further blocks of numbers
// (with the default limits.sessions and four replicas).
//
// Before rules = 8, the error matches [errors.ErrUnsupported].
func (c *Client) Reserve(ctx context.Context) (uint64, error) {
	if expires := c.timeout(ctx); !expires.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, expires)
		defer cancel()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.numbers.DropOld(c.clusterTime()) // Resume cannot replace an expired number, as Submit does
	c.ordering.outsideLine++
	err := c.await(ctx, func() bool { return c.canNumber(new(Pending)) })
	c.ordering.outsideLine--
	switch {
	case errors.Is(err, context.DeadlineExceeded) && !c.numbers.Available():
		return 0, fmt.Errorf("%w: %w", err, errNoNumbers)
	case err != nil:
		return 0, err
	case c.numbers.Mode() != numbering.ByBlocks:
		return 0, fmt.Errorf("client: cannot reserve a number: %w; run prime change rules=9", errors.ErrUnsupported)
	}
	return c.numbers.Take(), nil
}

// Renumber asks the replicas which numbers they accept from this client, and continues above these. It takes up to a
// second, or five times Config.Retry if fewer than 2f+1 replicas answer; then the numbers continue at the clock.
//
// Without it, the first update of a client whose clock is behind ordered time may fail with ErrSessionExpired. That
// includes clients with correct clocks, for as long as ordered time is ahead because the replicas' clocks once were. A
// program that submits one update and exits calls Renumber after Dial.
//
// From rules 8 on, clocks do not matter. Renumber then claims new numbers unless the client has recent ones, and waits
// for that at most five times Config.Retry.
func (c *Client) Renumber(ctx context.Context) error {
	c.mu.Lock()
	claims, err := c.numbers.Mode() == numbering.ByBlocks, c.floor.err
	c.numbers.DropOld(c.clusterTime())
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if !claims {
		return c.awaitSurvey(ctx)
	}
	switch c.prepareNumbers(ctx, 5*c.retryInterval()); {
	case c.life.Err() != nil:
		return ErrClosed
	case ctx.Err() != nil:
		return fmt.Errorf("client: asking for sequence numbers: %w", ctx.Err())
	}
	return nil
}

// surveyWaiters holds the updates and calls that wait for the open survey. It is guarded by Client.mu.
type surveyWaiters struct {
	refused []*Pending    // they fail only when it ends, so that their callers' next updates get valid numbers
	done    chan struct{} // closed when it ends
}

// awaitSurvey asks the replicas which numbers they accept, and waits for their answers.
func (c *Client) awaitSurvey(ctx context.Context) error {
	c.mu.Lock()
	c.beginSurvey()
	done := c.survey.done
	c.mu.Unlock()
	signal(c.queue.due)
	select {
	case <-done:
		return nil
	case <-c.life.Done():
		return ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("client: asking for sequence numbers: %w", ctx.Err())
	}
}

// beginSurvey opens and sends a survey, unless one is open. The caller holds c.mu.
func (c *Client) beginSurvey() {
	if c.numbers.Surveying() {
		return
	}
	c.numbers.BeginSurvey(time.Now())
	c.survey.done = make(chan struct{})
	c.sendSurvey()
}

// replaceNumbers ends an update whose number the replicas refuse, so that the next one gets a valid number. The
// caller holds c.mu.
func (c *Client) replaceNumbers(p *Pending) {
	if c.numbers.Mode() == numbering.ByBlocks {
		c.numbers.DropRefused(p.seq)
		c.end(p, Result{}, c.failure(p))
		return
	}
	p.frame = nil // nobody else is asked
	c.beginSurvey()
	c.survey.refused = append(c.survey.refused, p)
}

// sendSurvey asks the connected replicas that have not answered the open survey, if any. The caller holds c.mu.
func (c *Client) sendSurvey() {
	for _, l := range c.links {
		if c.numbers.AwaitsAnswer(l.id) {
			l.send(clientwire.AppendPing(nil, clientwire.KindPing, clientwire.Numbers))
		}
	}
}

// surveyAnswered handles a replica's answer: the number above which it accepts updates, or 0 if it does not know.
func (c *Client) surveyAnswered(from *link, number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	complete := !from.gone && c.numbers.NoteAnswer(from.id, number, time.Now())
	if complete {
		c.endSurvey()
	}
}

// endSurvey applies the result of the open survey, and releases its waiters. The caller holds c.mu.
func (c *Client) endSurvey() {
	var refused []uint64
	for _, p := range c.survey.refused {
		refused = append(refused, p.seq)
	}
	c.numbers.EndSurvey(refused, c.clock())
	for _, p := range c.survey.refused {
		c.end(p, Result{}, c.failure(p))
	}
	close(c.survey.done)
	c.survey = surveyWaiters{}
}
