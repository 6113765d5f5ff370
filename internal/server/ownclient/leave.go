package ownclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// leaver is those of a replica's updates that are given up when one context ends. All that come over one connection
// have the same, and they are thousands a second.
type leaver struct {
	done <-chan struct{} // of the context
	seqs map[uint64]struct{}
	stop func() bool
}

// attach gives an update up when its context ends.
func (c *Client) attach(ctx context.Context, seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.waiting[seq]
	if w == nil {
		return
	}
	l := c.leavers[ctx.Done()]
	if l == nil {
		l = &leaver{done: ctx.Done(), seqs: map[uint64]struct{}{}}
		c.leavers[l.done] = l
		l.stop = context.AfterFunc(ctx, func() { c.leave(l, contextError(ctx)) })
	}
	l.seqs[seq] = struct{}{}
	w.leaver = l
}

// contextError matches both the error and the cause of a context that has ended, because api.Retryable knows only the
// former.
func contextError(ctx context.Context) error {
	cause := context.Cause(ctx)
	if errors.Is(cause, ctx.Err()) {
		return cause
	}
	return fmt.Errorf("%w: %w", ctx.Err(), cause)
}

// leave gives up the updates of a context that has ended.
func (c *Client) leave(l *leaver, why error) {
	c.mu.Lock()
	seqs := slices.Collect(maps.Keys(l.seqs))
	c.forget(l)
	c.mu.Unlock()
	for _, seq := range seqs {
		c.finish(seq, Result{}, unknown(seq, why))
	}
}

// detach takes an update that has an outcome out of what its context would end. It returns what is to be called
// without mu if that was the last one, and nil otherwise. The caller holds mu.
func (c *Client) detach(w *waiter, seq uint64) (stop func() bool) {
	if w == nil || w.leaver == nil {
		return nil
	}
	l := w.leaver
	if delete(l.seqs, seq); len(l.seqs) > 0 {
		return nil
	}
	c.forget(l)
	return l.stop
}

// forget says that nothing more is attached to a context through l. The caller holds mu.
func (c *Client) forget(l *leaver) {
	if c.leavers[l.done] == l {
		delete(c.leavers, l.done)
	}
}
