package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
	"github.com/primebft/prime/internal/rpc/router"
)

// maxOrdered limits a batch, so that a replica can queue its results for the client even if each has 1 MiB.
const maxOrdered = 64

// SubmitOrdered submits updates that are executed at most once each, and in the given order, whatever a Byzantine
// replica does. They are no transaction: other updates can come between them.
//
// It signs up to 64 updates as one batch, and sends the next batch when all of them have results. Other updates of
// this Client wait while a batch is in flight. With auth = "replica" or before rules = 7, it submits one update at a
// time. The options apply to each update, and Config.Timeout to each batch.
//
// It calls report, unless that is nil, with the index and the outcome of each update, in order. Result.Seq is also set
// with an error, if the update has a number. After a batch with an error, it returns the first one, and the updates
// that it has not reported were never sent. To continue in order, [Client.Resume] those with an unknown outcome one at
// a time. Pass the errors of report to api.OutcomeOf: the returned error says nothing about the other updates.
func (c *Client) SubmitOrdered(ctx context.Context, payloads [][]byte, report func(i int, r Result, err error),
	opts ...Option) error {
	for done := 0; done < len(payloads); {
		var failed error
		for _, p := range c.submitBatch(ctx, payloads[done:], opts) {
			if p.err != nil {
				p.result.Seq = p.seq
				failed = cmp.Or(failed, fmt.Errorf("payload %d: %w", done, p.err))
			}
			if report != nil {
				report(done, p.result, p.err)
			}
			done++
		}
		if failed != nil {
			return failed
		}
	}
	return nil
}

// orderedBatch is updates under one signature, which no replica can split. Only the first member without an outcome is
// routed, and it stands for the whole frame. docs/spec/client-protocol.md explains the rules for their numbers.
type orderedBatch struct {
	members []*Pending
	updates wire.Batch
	frame   []byte // nil if the members are sent one at a time; guarded by Client.mu
}

// submitBatch submits at least the first payload, and returns the updates when all have ended. Like Submit, it replaces
// numbers that can never be executed.
func (c *Client) submitBatch(ctx context.Context, payloads [][]byte, opts []Option) []*Pending {
	var excluded []*Pending // the previous attempt
	for expires := c.timeout(ctx); ; {
		first := &Pending{expires: expires, batch: new(orderedBatch)}
		err := c.checkSize(ctx, len(payloads[0]))
		if err == nil {
			c.prepare(ctx, first, payloads[0], opts)
			err = c.enter(ctx, first)
		}
		if err == nil && first.seq == 0 { // it exceeds the throttle
			if err = c.shed(ctx, first); err == nil {
				_, err = first.Result()
			}
		}
		if excluded != nil && errors.Is(err, ErrGivenUp) { // the rollback may have undone the exclusion
			for i, p := range excluded {
				excluded[i] = &Pending{seq: p.seq, err: &OutcomeUnknownError{p.seq, err}}
			}
			return excluded
		}
		if err != nil {
			return []*Pending{{seq: first.seq, err: err}}
		}
		b := c.formBatch(ctx, first, payloads, opts)
		c.runBatch(ctx, b)
		mayExecute := func(p *Pending) bool { return p.update.State() != outcome.Excluded }
		if slices.ContainsFunc(b.members, mayExecute) || first.note != nil || !time.Now().Before(first.call.LastTry()) {
			return b.members
		}
		excluded = slices.Clone(b.members)
	}
}

// formBatch adds to a pending update as many of the next ones as may share its signature.
func (c *Client) formBatch(ctx context.Context, first *Pending, payloads [][]byte, opts []Option) *orderedBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	b, cfg, bytes := first.batch, c.config(), first.size
	b.members, b.updates = []*Pending{first}, wire.Batch{{Client: c.id, Seq: first.seq, Payload: payloads[0]}}
	overtakes := c.ordering.outsideLine > 0 || c.backlog.count > 0 || first.route.Urgent && c.limiter.InLine() > 0
	anchored := c.ordering.executed == first.seq-1 && time.Since(c.ordering.executedAt) < c.retryInterval()
	if c.refusal(ctx) != nil || overtakes || !anchored || reconfig.IsCertificate(payloads[0]) {
		return b
	}
	for _, payload := range payloads[1:min(len(payloads), maxOrdered, c.limiter.BatchLimit(time.Now()))] {
		seq := first.seq + uint64(len(b.members))
		bytes += len(payload)
		numbered := c.numbers.Next() == seq && claim.First(seq+1) != seq+1 && c.windowOpen()
		fits := len(payload) <= cfg.UpdateBytes && c.queue.bytes+len(payload) <= cfg.BufferBytes
		if !numbered || !fits || !c.acceptsBatch(len(b.members)+1, bytes) || reconfig.IsCertificate(payload) {
			break
		}
		p := &Pending{seq: c.numbers.Take(), expires: first.expires, batch: b}
		c.prepare(ctx, p, payload, opts)
		c.add(p)
		b.members = append(b.members, p)
		b.updates = append(b.updates, wire.Update{Client: c.id, Seq: seq, Payload: payload})
		c.ordering.inFlight = b
	}
	return b
}

// ordering is the client's state for ordered batches. It is guarded by Client.mu.
type ordering struct {
	executed   uint64 // the last number that was the newest one when it got its result
	executedAt time.Time
	inFlight   *orderedBatch // the number after it must not be used until it has ended; may be nil
	// outsideLine counts the calls that wait without a place in the limiter's line, such as urgent ones and Reserve.
	// They would race with the next batch, so none is formed while they wait.
	outsideLine int
}

// runBatch sends a batch, and waits until all members have ended.
func (c *Client) runBatch(ctx context.Context, b *orderedBatch) {
	defer context.AfterFunc(ctx, func() { c.endMembers(b, func(p *Pending) { c.giveUp(p, ctx.Err()) }) })()
	if err := c.sendBatch(b); err != nil {
		c.endMembers(b, func(p *Pending) { c.fail(p, err) })
	}
	executed := true
	for i, p := range b.members {
		if i > 0 {
			c.routeMember(ctx, b, i, executed)
		}
		_, err := p.Result()
		executed = executed && outcome.Of(err, false) == outcome.Executed
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ordering.inFlight != b {
		return
	}
	if last := b.members[len(b.members)-1]; !executed && c.numbers.Next() == last.seq+1 {
		c.numbers.Take() // a Byzantine replica may still introduce the batch
	}
	c.ordering.inFlight = nil
	c.wake()
}

func (c *Client) endMembers(b *orderedBatch, end func(*Pending)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range b.members {
		end(p)
	}
}

// sendBatch notes, signs and sends a batch. An error means that nothing was sent.
func (c *Client) sendBatch(b *orderedBatch) error {
	for _, p := range b.members {
		if err := p.record(); err != nil {
			return err
		}
	}
	first := b.members[0]
	if len(b.members) == 1 {
		return c.hand(first, b.updates[0].Payload)
	}
	if err := c.sign(b.updates); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.makeSendable(first, b.updates[0].Payload) {
		b.frame = clientwire.AppendBatch(nil, b.updates)
		c.router.Send(c.routed(first), time.Now())
	}
	return nil
}

// makeSendable gives a member the frame with which it can be sent alone, and reports whether it still needs one.
func (c *Client) makeSendable(p *Pending, payload []byte) bool {
	if c.open[p.seq] != p || p.update.State() > outcome.Answered {
		return false
	}
	p.frame = clientwire.AppendSubmit(nil, &clientwire.Submit{Seq: p.seq, Payload: payload})
	p.deferred = c.config().SignedUpdates
	return true
}

var errPredecessor = errors.New("an earlier update of its batch has failed")

// routeMember lets member i take over when the previous one has ended. executed says whether all earlier ones were.
func (c *Client) routeMember(ctx context.Context, b *orderedBatch, i int, executed bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := b.members[i]
	switch {
	case !executed && b.frame == nil:
		c.fail(p, errPredecessor)
	case !executed: // it can still get a verdict from the replicas that have the batch
		if at := time.Now().Add(c.retryInterval()); p.expires.IsZero() || at.Before(p.expires) {
			for _, later := range b.members[i:] {
				later.expires = at
			}
		}
	case b.frame != nil: // a member that has ended still passes the retry timer on
		c.makeSendable(p, b.updates[i].Payload)
		p.route = b.members[i-1].route
		p.route.StopMeasuring()
	case c.makeSendable(p, b.updates[i].Payload):
		expires := c.timeout(ctx)
		for _, later := range b.members[i:] {
			later.expires = expires
		}
		p.route = router.Route{Urgent: true}
		c.router.Send(c.routed(p), time.Now())
	}
}

// submitOrdered queues the batch that p stands for; false if the link is not ready. The caller holds c.mu.
func (l *link) submitOrdered(p *Pending) bool {
	b := p.batch
	count, bytes := len(b.updates), b.updates.PayloadBytes()
	switch {
	case l.acceptsBatch(count, bytes):
	case l.c.acceptsBatch(count, bytes): // this replica is faulty, or in another epoch; a retry goes to the next one
		return l.Ready()
	default: // a reconfiguration has lowered the limits
		b.frame = nil
		return l.submit(p)
	}
	if !l.send(b.frame) {
		return false
	}
	for later := p.next; later != nil && later.batch == b; later = later.next {
		later.update.Send(l.id)
	}
	return true
}
