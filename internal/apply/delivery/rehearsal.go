package delivery

import (
	"cmp"
	"context"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/guard"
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
// The machine is not involved: the stream of a new member begins with a later checkpoint, which replaces any state.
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
	to.open, to.doubted, to.trial = call.watch(to.open), !r.exact, true
	return a.adapter.try(to)
}

// try installs a checkpoint, and then returns the application to its initial state; see guard.Guard.Try.
func (a *Adapter) try(c *jump) (err error) {
	load := func() error { return a.install(c) }
	setVersion := func() error { // the format of the initial snapshot may depend on it
		if !a.mustReproduce(c) { // load does not call Version either
			return nil
		}
		a.version = noVersion
		return a.setVersion(a.o.Version, 1)
	}
	var undone bool
	switch kind := a.kind.(type) {
	case *durable:
		undone, err = kind.store.Try(load, setVersion)
	case *snapshotter:
		undone, err = a.guard.Try(guard.Trial{Target: kind.target, Load: load, SetVersion: setVersion})
		if err == nil && !undone { // a second restore at least finds one that appends
			err = load()
		}
	default: // a separate process undoes the trial itself
		err = load()
	}
	if undone {
		a.position, a.version, a.migrated = app.Position{}, noVersion, noVersion
	}
	return err
}
