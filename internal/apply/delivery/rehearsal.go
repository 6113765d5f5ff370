package delivery

import (
	"cmp"
	"context"
)

// rehearsal is a request of TryRestore.
type rehearsal struct {
	checkpoint *Checkpoint
	exact      bool
	done       func(error)
}

// TryRestore has the application of a new member restore a checkpoint of the epoch before its first, and returns once
// that has begun. With exact, the application must reproduce the snapshot, if that is expected after any restore. done
// gets the result on the application's goroutine. An error is no failure of the application.
//
// The machine is not involved: the stream of a new member begins with a later checkpoint, which replaces that state.
func (a *Applier) TryRestore(ctx context.Context, c *Checkpoint, exact bool, done func(error)) {
	select {
	case a.rehearsals <- rehearsal{c, exact, done}:
	case <-ctx.Done():
		done(context.Cause(ctx))
	case <-a.done:
		done(cmp.Or(a.adapter.Err(), errEnding))
	}
}

func (a *Applier) rehearse(r rehearsal) error {
	to := r.checkpoint.jump()
	if err := to.identify(); err != nil || to.content != Snapshot || a.records.Position().Ordinal != 0 {
		return err
	}
	if !a.closeViews(a.stop) {
		return errEnding
	}
	call := a.beginCall(a.epoch.Load(), "Restore")
	defer a.endCall()
	call.size.Store(r.checkpoint.Bytes)
	to.open, to.doubted = call.watch(to.open), !r.exact
	return a.adapter.install(to)
}
