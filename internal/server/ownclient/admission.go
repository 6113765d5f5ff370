package ownclient

import (
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/admission"
	"github.com/primebft/prime/internal/server/node"
)

var errTooLate = fmt.Errorf("%w: the update has waited for admission until its deadline was too near; reduce the "+
	"load, or allow more time", node.ErrOverloaded)

// enqueue submits an update as soon as it is admitted, and never blocks. Later errors end the call, except for a
// stopping node: Move or End deals with all open calls then.
func (c *Client) enqueue(n Node, w *waiter, u wire.Update) (err error) {
	queue := n.Admission()
	submit := func(batch wire.Batch) admission.Verdict {
		err = n.SubmitBatch(batch)
		return verdictOf(err)
	}
	if queue.TrySubmit(wire.Batch{u}, submit) != admission.Later || err != nil {
		return err
	}
	k := &caller{client: c, node: n, waiter: w, batch: [1]wire.Update{u}}
	e := &k.entry
	*e = admission.Entry{Batch: k.batch[:], Caller: k, Source: w.source, Deadline: w.deadline, Local: true}
	if err := n.CheckBatch(e.Batch); err != nil {
		return err
	}
	if w.internal && queue.Expedite(e, c.window.Load()) || !w.internal && queue.Push(e) {
		return nil
	}
	return node.ErrClosed
}

func verdictOf(err error) admission.Verdict {
	switch {
	case err == nil:
		return admission.Accepted
	case errors.Is(err, node.ErrOverloaded):
		return admission.Later
	}
	return admission.Rejected
}

// caller implements admission.Caller for one update at one node.
type caller struct {
	client *Client
	node   Node
	*waiter
	batch [1]wire.Update
	entry admission.Entry
}

func (c *caller) Waits(time.Duration) bool { return !c.ended.Load() }

// Check passes an update whose caller has only just given up, as if it had not waited at all.
func (c *caller) Check(wire.Batch) bool { return true }

func (c *caller) Submit(batch wire.Batch) admission.Verdict {
	err := c.node.SubmitBatch(batch)
	if verdictOf(err) == admission.Rejected && (!errors.Is(err, node.ErrClosed) || errors.Is(err, node.ErrRemoved)) {
		go c.fail(err)
	}
	return verdictOf(err)
}

func (c *caller) Refuse(_ wire.Batch, why admission.Reason) {
	if why == admission.TooLate {
		go c.fail(errTooLate)
	}
}

// fail needs its own goroutine, because done may submit again, and the admission queue is calling.
func (c *caller) fail(err error) {
	if !c.ended.Load() { // or a resumed call may have its number
		c.client.finish(c.seq, Result{}, err)
	}
}
