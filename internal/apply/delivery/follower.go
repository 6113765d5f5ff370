package delivery

import (
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/core/effect"
)

// errOwnWay says that a follower's application waits for a transfer point.
var errOwnWay = errors.New("the application receives state at transfer points, which a follower does not have")

// NewFollowerAdapter returns the adapter of a follower's application. Any goroutine calls restart when the application
// is a separate process that has restarted without its state. It uses the options Cluster, Dir, Log and ForcedSince.
func NewFollowerAdapter(application app.Application, o Options, restart func()) (*Adapter, error) {
	if _, ok := application.(app.Resumer); ok && app.WayOf(application) == app.OwnWay {
		return nil, errors.New("a follower cannot run an app.Resumer: it has no transfer points; implement app.Database")
	}
	a := newAdapter(application, restart)
	o.Owner, o.Clock = NopOwner{}, a.clock
	return a, a.start(&epoch{Options: o}, false)
}

// Observe says that the application only observes the stream, so that its earlier records do not matter.
func (a *Adapter) Observe() { a.use.Replaced() }

// End says that the follower has stopped.
func (a *Adapter) End() { a.use.End() }

// Wants returns where a follower's stream begins, in a cluster that has an application version.
func (a *Adapter) Wants(version int) follower.Wants { return a.kind.wants(version) }

// Persistent reports whether the application commits its state with a position that the follower can verify.
func (a *Adapter) Persistent() bool { _, ok := a.kind.stored(); return ok }

// Stored returns the position of a stored state that can still be resumed, or zero.
func (a *Adapter) Stored() database.Point { p, _ := a.kind.stored(); return p }

// Invalidate keeps the next start from resuming a stored state.
func (a *Adapter) Invalidate() error { return Guarded(a.kind.invalidate) }

// Install continues a follower's stream, which is at has, after a checkpoint that was named in an epoch with an
// application version. open is nil at the start of the stream, at the position that Stored returned, and for a
// checkpoint without data.
func (a *Adapter) Install(has Position, c follower.Checkpoint, epoch uint32, version int,
	open func() (io.ReadCloser, error)) error {
	a.o.Running, a.o.Version, a.version = epoch, version, noVersion
	a.o.switched = c.Ordinal
	if c.Inside {
		a.o.switched = 0
	}
	defer a.beginReplay()
	to := &jump{at: app.Position{Ordinal: c.Ordinal, Index: c.Records}, open: open, sum: c.Sum, time: database.UnknownTime}
	if err := to.identify(); err != nil {
		return err
	}
	return a.followerError(Guarded(func() error {
		if to.content != History {
			return a.install(to)
		}
		if err := a.prepareReplay(has, to); err != nil {
			return err
		}
		return a.replay(to)
	}))
}

// prepareReplay ensures that a history continues the application's state.
func (a *Adapter) prepareReplay(has Position, c *jump) error {
	if has.Ordinal == 0 {
		return a.install(&jump{time: database.UnknownTime})
	}
	from, err := c.open()
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	if sum, err := history.Sum(from, has.Ordinal); err != nil || sum == has.Digest {
		return err
	}
	return fmt.Errorf("cannot replay the history up to ordinal %d: the application has executed records that the "+
		"cluster has discarded; restart the follower with an empty state", c.at.Ordinal)
}

// followerError returns the error that stops a follower after a call of the application, if there is one.
func (a *Adapter) followerError(err error) error {
	switch {
	case a.kind.state() == recovery.Transferring:
		return errOwnWay
	case errors.Is(err, errRestarted): // the follower has been told, and starts over
		return nil
	}
	return err
}

// Deliver executes decoded records, of a follower or a spool. It sets their Rules, and lends their payloads. applied is
// false if the application has restarted.
func (a *Adapter) Deliver(batch []app.Record, version int) (applied bool, err error) {
	setRules(batch, a.o.timeline())
	err = Guarded(func() error {
		for part := range a.batches(batch) {
			if a.interrupted.Load() {
				return ErrClosed
			}
			if _, err := a.deliver(part, version); err != nil {
				return err
			}
		}
		return nil
	})
	if err := a.followerError(err); err != nil {
		return false, fmt.Errorf("at ordinal %d: %w", batch[0].Ordinal, err)
	}
	return err == nil, nil
}

// SetVersion tells the application its version after it has installed a checkpoint, unless it knows or cannot
// be called now.
func (a *Adapter) SetVersion(version int, from uint64) error {
	if a.interrupted.Load() || a.kind.state() != recovery.Current {
		return nil
	}
	if err := a.checkVersion(version); err != nil {
		return err
	}
	return Guarded(func() error { return a.setVersion(version, from) })
}

// Snapshot captures a follower's state. The application has been told its version. The error is app.ErrNoSnapshot if
// checkpoints of that version have no snapshot. WriteTo returns within Grace after stop is closed.
func (a *Adapter) Snapshot(version int, stop <-chan struct{}) (taken app.Snapshot, err error) {
	if a.inFollower() {
		a.o.Stop = stop
	}
	if a.kind.way(version) == app.EnginesWay {
		taken, _, err = a.kind.capture(&Due{State: &effect.State{}}, version)
	}
	if err == nil && taken == nil {
		return nil, app.ErrNoSnapshot
	}
	if err != nil && a.inFollower() && a.kind.failureIsFatal() && !errors.Is(err, app.ErrNoSnapshot) {
		a.fail(err)
	}
	return taken, err
}
