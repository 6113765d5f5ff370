package delivery

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/state/transfer"
)

// After a long transfer, the application computes a recent checkpoint from an old one and from spooled records
// (docs/adr/0104-long-transfers.md). Meanwhile it counts as lost, so nothing reads its state. It follows the stream
// again only after a checkpoint, which needs no Restore if the application's snapshot has matched it.

// ErrReplayLost says that the application's state is no longer the one that a replay has left.
var ErrReplayLost = errors.New("the application's state was replaced during the replay")

// lineage is what an Adapter knows about the origin of its application's state.
type lineage struct {
	restored uint64      // the checkpoint from which the state descends; 0 if that is not known
	replayed bool        // a replay has changed the state since the stream's last checkpoint
	matches  Position    // the checkpoint that the state equals; zero if there is none
	differed atomic.Bool // a replay has led to another state than the cluster's
}

// replayRequest is work for the application's goroutine.
type replayRequest struct {
	ctx  context.Context
	work func(Replayer) error
	done chan error // has room for one
}

// CanReplay reports whether the application can compute checkpoints. Any goroutine may call it.
func (d *Deliverer) CanReplay() bool {
	a := d.adapter
	return d.Kind() == WithSnapshots && !a.kind.detached() && a.Err() == nil && !a.lineage.differed.Load()
}

// Replay runs work on the application's goroutine, once the application has dealt with the stream. From then on it
// installs no checkpoint before goal, until EndReplay. If ctx ends first, work may still run. One goroutine at a time
// may call Replay.
func (d *Deliverer) Replay(ctx context.Context, goal transfer.Target, work func(Replayer) error) error {
	request := &replayRequest{ctx, work, make(chan error, 1)}
	d.goal.Store(&goal)
	d.replay.Store(request)
	d.o.Records.wake()
	select {
	case err := <-request.done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// EndReplay lets the application install any checkpoint again. Any goroutine may call it.
func (d *Deliverer) EndReplay() {
	d.goal.Store(nil)
	d.o.Records.wake()
}

func (r *Records) wake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeAll()
}

// divert takes the application off the stream. It returns false if the stream has something for it.
func (r *Records) divert() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if b := &r.backlog; b.next != nil || b.state == Following && b.taken < r.last {
		return false
	}
	r.lose()
	return true
}

// replayStep is the step of an application that has nothing else to do.
func (d *Deliverer) replayStep() Step {
	request := d.replay.Load()
	if request == nil || request.ctx.Err() != nil {
		return Idle
	}
	if !d.o.Records.divert() || !d.replay.CompareAndSwap(request, nil) {
		return Advanced
	}
	err := Guarded(func() error { return request.work(Replayer{d}) })
	request.done <- err
	switch {
	case d.adapter.interrupted.Load():
		return Finished
	case err == nil || errors.Is(err, ErrReplayLost) || errors.Is(err, errUnread) || errors.Is(err, app.ErrNoSnapshot):
		return Advanced
	}
	return d.fail(err)
}

// Replayer calls the application during a call of Deliverer.Replay.
type Replayer struct{ d *Deliverer }

// Position returns the last ordinal of the application's state, if that descends from a checkpoint at or after base.
func (r Replayer) Position(base uint64) (ordinal uint64, ok bool) {
	a := r.d.adapter
	return a.position.Ordinal, a.lineage.restored >= base && a.kind.condition() == current
}

// Restore replaces the application's state.
func (r Replayer) Restore(c *Checkpoint) error {
	to, l := c.jump(), &r.d.adapter.lineage
	if to.content != Snapshot || to.open == nil {
		return ErrReplayLost
	}
	if !r.d.awaitRelease() {
		return errUnread
	}
	to.replaces, l.matches = true, Position{}
	err := r.d.install(*to)
	l.replayed = true
	return err
}

// Deliver executes whole ordinals of one epoch, and discards the results.
func (r Replayer) Deliver(batch []app.Record) error {
	a := r.d.adapter
	if at, ok := r.Position(1); !ok || batch[0].Ordinal != at+1 {
		return ErrReplayLost
	}
	r.d.beginCall("Deliver")
	defer r.d.call.Store(nil)
	a.lineage.replayed, a.lineage.matches = true, Position{}
	applied, err := a.Deliver(batch, r.d.o.Version)
	if err == nil && !applied {
		a.lineage.restored = 0
		return ErrReplayLost
	}
	return err
}

// Snapshot captures the state after an ordinal. The caller must release it.
func (r Replayer) Snapshot(ordinal uint64) (app.Snapshot, error) {
	a := r.d.adapter
	if at, ok := r.Position(1); !ok || at != ordinal || !r.d.awaitRelease() {
		return nil, ErrReplayLost
	}
	r.d.beginCall("Snapshot")
	defer r.d.call.Store(nil)
	if err := a.setVersion(r.d.o.Version, ordinal+1); err != nil {
		return nil, err
	}
	return a.Snapshot(r.d.o.Version, a.stop)
}

// Matched says that the last snapshot equals the checkpoint at a position of the stream.
func (r Replayer) Matched(at Position) {
	if ordinal, ok := r.Position(1); ok && ordinal == at.Ordinal {
		r.d.adapter.lineage.matches = at
	}
}

// Differed says that the last snapshot differs from its checkpoint. A stored state is then not resumed after a restart.
func (r Replayer) Differed() error {
	a := r.d.adapter
	a.lineage.differed.Store(true)
	return a.Invalidate()
}

// prepare decides how a checkpoint treats a replayed state, and forgets the origin of that.
func (l *lineage) prepare(to *jump) {
	if to.present = l.matches.Ordinal != 0 && l.matches.Ordinal == to.at.Ordinal && l.matches.Digest == to.sum; to.present {
		to.replaces = false
	} else if l.replayed {
		to.replaces = true
	}
	l.restored, l.matches = 0, Position{}
}
