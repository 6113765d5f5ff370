package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/outcome"
)

// This file passes the replicas' statements to an update's state machine, and turns its states into results and errors.

// group describes the replicas for the state machine. The caller holds c.mu.
func (c *Client) group() outcome.Group {
	return outcome.Group{N: len(c.links), F: c.config().F}
}

// wants reports whether a reply of this replica would count.
func (c *Client) wants(from *link, seq uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	keyShared := c.numbers.NoteReply(from.id, seq)
	if keyShared {
		c.config().Log.Warn("another process has submitted an update with this key, so updates can be lost; give each "+
			"process its own key, or run prime change rules=9", "number", seq)
	}
	p := c.open[seq]
	return p != nil && p.update.Wants(from.id) || c.collections.bySeq[seq].wants(from)
}

// reply handles a replica's reply.
func (c *Client) reply(from *link, r *clientwire.Reply, digest [32]byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if late := c.collections.bySeq[r.Seq]; late.wants(from) {
		late.add(from, r, digest)
	}
	p := c.open[r.Seq]
	if p == nil || from.gone {
		return
	}
	c.count(p, from, r, digest)
	if c.open[r.Seq] == p && len(r.Result) >= clientwire.LargeResult && !c.config().SignedReplies {
		c.takeCopy(p, from, r, digest)
	}
	if p.copies != nil {
		c.awaitCopy(p, time.Now())
	}
}

// count counts a reply, whose content has the given digest. The caller holds c.mu.
func (c *Client) count(p *Pending, from *link, r *clientwire.Reply, digest [32]byte) {
	cfg := c.config()
	if !p.update.Wants(from.id) {
		return
	}
	if cfg.ahead(r) && !p.claims {
		p.early = true
		return
	}
	if cfg.Receipts {
		p.keep(from.id, &r.Proof)
	}
	p.update.Reply(c.group(), from.source(p), r, digest)
	if p.update.Voted().Has(from.id) {
		c.chargeReplier(p, from)
	}
	if p.update.State() != outcome.Answered {
		c.conclude(p)
		return
	}
	c.reports.reach(outcome.Position{Epoch: r.Epoch, Ordinal: r.Ordinal})
	c.floor.raise(r.Epoch, r.Ordinal)
	result := Result{Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Seq: r.Seq}
	if kept := p.copies.find(digest); kept != nil {
		result.Value = kept.Result
	} else {
		result.Value = bytes.Clone(r.Result)
	}
	if cfg.Receipts {
		result.Signed = c.signed(p, digest)
	}
	c.limiter.NoteResult(p.began, time.Now())
	c.end(p, result, nil)
}

// refused counts a replica's refusal, and asks another replica unless that decides the update.
func (c *Client) refused(by *link, f clientwire.Refused) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// An overloaded replica refuses only to introduce the update, and still replies to it.
	if late := c.collections.bySeq[f.Seq]; late.wants(by) && f.Why != clientwire.Overloaded {
		late.remove(by)
	}
	p := c.open[f.Seq]
	if p == nil || by.gone || !p.update.Refuse(c.group(), by.source(p), f) {
		return
	}
	now, exhausted := time.Now(), false
	if f.Why == clientwire.Overloaded {
		c.router.NoteOverloaded(by.id, now)
		overloadBegan := c.limiter.NoteOverloaded(by.id, now)
		if overloadBegan {
			c.router.ReturnHome()
		}
	}
	if f.Why == clientwire.Overloaded || f.Why == clientwire.Closing {
		reachable := c.router.Reachable()
		c.limiter.Refused(&p.call, &p.update, p.update.AllBusy(c.group(), reachable), len(c.open), now)
		exhausted = p.update.Exhaust(c.group(), reachable)
	}
	switch {
	case exhausted && p.failFast:
		c.fail(p, ErrOverloaded)
	case exhausted:
		c.router.BackOff(&p.route, now)
	default:
		decided := c.conclude(p)
		if !decided {
			c.router.Refused(c.routed(p), by.id, now)
		}
	}
}

// conclude acts on a new state, and reports whether the update needs no further replica to introduce it. The caller
// holds c.mu.
func (c *Client) conclude(p *Pending) bool {
	if p.update.SuggestsRollback() { // later updates must not inherit a position that the cluster has lost
		c.reports.position = outcome.Position{}
		c.summarize()
	}
	switch state := p.update.State(); {
	case state < outcome.Settling:
		return false
	case p.claims: // without a result, a claim has lost
		c.end(p, Result{}, c.failure(p))
	case state == outcome.Settling:
		c.settle(p)
	case state == outcome.Disputed:
		for _, l := range c.links {
			if p.update.Voted().Has(l.id) {
				l.send(clientwire.AppendPing(nil, clientwire.KindPing, clientwire.Differs|p.seq))
			}
		}
		c.end(p, Result{}, c.failure(p))
	case state == outcome.Expired && !p.repeats(c.numbers.Mode()),
		!p.again && (state == outcome.Excluded || p.update.Why() == clientwire.Unavailable):
		c.replaceNumbers(p)
	default:
		c.end(p, Result{}, c.failure(p))
	}
	return true
}

// settle asks all other replicas about an update whose number is spent, with a deadline that no replica can postpone.
func (c *Client) settle(p *Pending) {
	if p.verdictAt.IsZero() {
		p.verdictAt = time.Now().Add(c.retryInterval())
	}
	c.router.Broadcast(c.routed(p))
}

// failure returns the error for a final state without a result.
func (c *Client) failure(p *Pending) error {
	cause, certain := ErrSessionExpired, false
	switch p.update.State() {
	case outcome.Excluded:
		certain = true
	case outcome.Expired:
		certain = p.again // resuming it once more would not help
	case outcome.Lost:
		cause, certain = ErrResultLost, p.update.Identified(c.group())
	case outcome.Disputed:
		cause = ErrResultsDiffer
	case outcome.Rejected:
		// A loop that resumes while the outcome is unknown must end if the payload can never be accepted. The other
		// causes stay wrapped, because programs take them alone for "not executed".
		cause, certain = rejections[p.update.Why()], p.again && p.update.Why() == clientwire.BadSignature
	}
	if certain {
		return cause
	}
	return &OutcomeUnknownError{p.seq, cause}
}

// giveUp ends an update with the error of its context. The caller holds c.mu.
func (c *Client) giveUp(p *Pending, cause error) {
	switch state := p.update.State(); {
	case state == outcome.Excluded: // it was waiting for new numbers
		c.end(p, Result{}, fmt.Errorf("%w (%w)", ErrSessionExpired, cause))
		return
	case p.update.Differ(c.group()):
		cause = fmt.Errorf("%w (%w)", ErrResultsDiffer, cause)
	case state == outcome.Refused && errors.Is(cause, context.DeadlineExceeded):
		cause = fmt.Errorf("%w (%w)", ErrOverloaded, cause)
	case p.call.Congested() && errors.Is(cause, context.DeadlineExceeded):
		cause = fmt.Errorf("%w (%w)", outcome.ErrCongested, cause)
	}
	c.end(p, Result{}, &OutcomeUnknownError{p.seq, cause})
}

// resolve is fail for a caller that does not hold c.mu.
func (c *Client) resolve(p *Pending, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fail(p, err)
}

// fail ends an update for a local reason. A Byzantine replica can introduce any update that it was ever sent.
func (c *Client) fail(p *Pending, err error) {
	if p.update.State() != outcome.Unsent && !errors.Is(err, ErrOutcomeUnknown) {
		err = &OutcomeUnknownError{p.seq, err}
	}
	c.end(p, Result{}, err)
}

// end gives an update its outcome, unless it has one.
func (c *Client) end(p *Pending, r Result, err error) {
	if c.open[p.seq] != p {
		return
	}
	now := time.Now()
	c.limiter.Finish(&p.call, &p.update, p.began, now)
	c.judgeRepliers(p, now)
	c.router.Finish(c.routed(p), c.config().ending(err), now)
	c.callers.observe(len(c.open))
	if err == nil && p.seq+1 == c.numbers.Next() {
		c.ordering.executed, c.ordering.executedAt = p.seq, now
	}
	c.dropCopies(p)
	delete(c.open, p.seq)
	c.queue.remove(p)
	c.endReplyWait(p, now)
	p.result, p.err, p.frame = r, err, nil
	if p.detach != nil {
		p.detach()
	}
	p.done.release()
	c.wake()
}
