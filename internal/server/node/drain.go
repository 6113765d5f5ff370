package node

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// settleTime lets the pipeline count a result that its caller has only just received.
const settleTime = 10 * time.Millisecond

// Drain refuses new updates, and waits until the application has returned the results of the accepted ones. Updates
// that still wait for admission when ctx ends or the node stops are dropped.
func (n *Node) Drain(ctx context.Context) error {
	n.state.raiseIntent(draining)
	admitted := n.Admission().Drain()
	if ctx.Err() != nil && !n.AllFinished() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), settleTime)
		defer cancel()
	}
	inTime := n.awaitDrain(ctx, admitted)
	dropped := false
	select {
	case <-admitted:
	default:
		dropped = n.Admission().Close() || n.state.stopping() // a stopping node closes the queue itself
	}
	if n.intake.queue.Close(); inTime {
		drained := make(chan struct{})
		n.loop.call(ctx, func(l *loop) { l.addDrain(drained) })
		inTime = n.awaitDrain(ctx, drained)
	}
	if !dropped && (inTime || n.AllFinished()) {
		return nil
	}
	return Unfinished(ctx)
}

// Unfinished returns the error of a drain that ctx or a stop has ended too early.
func Unfinished(ctx context.Context) error {
	return fmt.Errorf("accepted updates were not executed in time: %w", cmp.Or(ctx.Err(), ErrClosed))
}

// awaitDrain waits until a stage of Drain is done; false if ctx ends or the node stops first.
func (n *Node) awaitDrain(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-n.Stopping():
	case <-ctx.Done():
	}
	return false
}

// AllFinished reports whether every submitted update has its result, apart from a checkpoint request. It does not wait
// for the loop.
func (n *Node) AllFinished() bool {
	return n.pipeline.finished.Load() >= n.intake.submitted.Load() || n.loop.onlyRequestsRemain()
}

// onlyRequestsRemain reports whether some submitted updates are unfinished, and all of those are checkpoint requests.
// Any goroutine may call it.
func (l *loop) onlyRequestsRemain() bool {
	submitted := l.intake.submitted.Load()
	return l.pipeline.finished.Load() < submitted && l.intake.dispensable.Load() == submitted
}
