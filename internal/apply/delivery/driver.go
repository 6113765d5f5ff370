package delivery

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/apply/history"
)

// Driver calls an application as a replica does, for a follower. One goroutine uses it.
type Driver struct {
	app      app.Application
	process  process // the same, if it is a process of its own
	versions versions

	db      *database.Store // nil unless the application is an app.Database
	epoch   uint32          // see Enter
	failure error           // of a snapshot of db
}

// NewDriver returns the driver of an application. restart is called, by any goroutine, when that is a process of its
// own and has started again without a state.
func NewDriver(a app.Application, restart func()) *Driver {
	d := &Driver{app: a}
	if d.process, _ = a.(process); d.process != nil {
		d.process.Attend(func() {}, restart)
	}
	return d
}

// Restores reports whether the application can go on from a checkpoint.
func (d *Driver) Restores() bool { return d.process != nil || app.WayOf(d.app) == app.EnginesWay }

// errOwnWay says that an application waits for a transfer point.
var errOwnWay = errors.New("the application receives state at transfer points, which a follower does not have")

// Install gives the application the state of a checkpoint at a record, where the stream has the digest sum. has is the
// application's place in the stream. A snapshot is restored and a history is replayed.
func (d *Driver) Install(has Position, at app.Position, sum [32]byte, open func() io.ReadCloser) error {
	content, err := Identify(open(), sum)
	if err != nil {
		return fmt.Errorf("%w of ordinal %d: %w", errUnread, at.Ordinal, err)
	}
	if content == Snapshot {
		return d.restore(at, sum, func() (io.ReadCloser, error) { return open(), nil })
	}
	if has.Ordinal == 0 {
		err = d.Restore(app.Position{}, nil)
	} else if sum, err = history.Sum(open(), has.Ordinal); err == nil && sum != has.Digest {
		err = fmt.Errorf("cannot replay the history up to ordinal %d: the application has executed records that the "+
			"cluster has discarded; restart the follower with an empty state", at.Ordinal)
	}
	if err != nil {
		return err
	}
	r, last := history.NewReader(open()), app.Position{Ordinal: has.Ordinal, Index: math.MaxUint32}
	err = replay(r, &last, at, func(batch []app.Record) error {
		dealt, err := d.Deliver(batch, r.Version())
		if err == nil && !dealt {
			return errRestarted
		}
		return err
	})
	if errors.Is(err, errRestarted) { // the follower has been told, and starts over
		return nil
	}
	return err
}

// Restore gives the application a snapshot as of a record; open is nil at the beginning of the stream. What a process
// has from before counts for nothing: the cluster may have given it up since.
func (d *Driver) Restore(at app.Position, open func() (io.ReadCloser, error)) error {
	return d.restore(at, [32]byte{}, open)
}

// restore is Restore with the digest of the stream up to the record.
func (d *Driver) restore(at app.Position, sum [32]byte, open func() (io.ReadCloser, error)) error {
	d.versions.told = false
	return Guarded(func() error {
		switch {
		case d.db != nil:
			c := database.Point{At: at, Epoch: d.epoch, Time: database.UnknownTime, Sum: sum}
			_, err := installDatabase(d.db, c, open)
			return err
		case d.process != nil:
			if err := d.process.Replace(at, open); err != nil || !d.process.Lost() {
				return err
			}
			return errOwnWay
		case open == nil:
			return nil
		}
		return (&restorable{d.app.(app.Snapshotter)}).jump(at, open)
	})
}

// Deliver gives the application a batch, as a version of itself. dealt is false if it has started again meanwhile.
func (d *Driver) Deliver(batch []app.Record, version int) (dealt bool, err error) {
	ordinal := batch[0].Ordinal
	err = Guarded(func() error {
		if err := cmp.Or(d.failure, CheckVersion(d.app, version, false)); err != nil {
			return err
		}
		if d.db != nil {
			_, err := d.versions.applyDatabase(d.app, d.db, batch, version)
			return err
		}
		if err := d.versions.act(d.app, version, ordinal); err != nil {
			return err
		}
		_, err := deliver(d.app, batch)
		return err
	})
	switch {
	case d.process != nil && d.process.Lost():
		err = errOwnWay
	case d.process != nil && err != nil && d.process.Bare():
		return false, nil
	case err == nil:
		return true, nil
	}
	return false, fmt.Errorf("at ordinal %d: %w", ordinal, err)
}

// Snapshot captures the state of an application that acts as a version of itself. The error is app.ErrNoSnapshot if
// checkpoints of that version have no snapshot. WriteTo returns within Grace after stop is closed.
func (d *Driver) Snapshot(version int, stop <-chan struct{}) (taken app.Snapshot, err error) {
	a, ok := d.app.(interface{ Snapshot() (app.Snapshot, error) })
	if !ok || WayAt(d.app, version) != app.EnginesWay {
		return nil, app.ErrNoSnapshot
	}
	capture := a.Snapshot
	if d.db != nil {
		capture = d.databaseSnapshot
	}
	err = Guarded(func() (err error) {
		if taken, err = capture(); err == nil && taken == nil {
			return app.ErrNoSnapshot
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return &snapshot{Snapshot: taken, stop: stop}, nil
}
