package delivery

import (
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
)

// Driver calls an application as a replica does, for a follower. One goroutine uses it.
type Driver struct {
	app      app.Application
	calls    application // nil: the application has no way to a state
	versions versions
}

// NewDriver returns the driver of an application. restart is called, by any goroutine, when that is a process of its
// own and has started again without a state.
func NewDriver(a app.Application, restart func()) *Driver {
	d := &Driver{app: a}
	if _, process := a.(follower); process || app.WayOf(a) == app.EnginesWay {
		d.calls = newApplication(a, 0, 0, func() {}, restart, false)
	}
	return d
}

// Restores reports whether the application can go on from a checkpoint.
func (d *Driver) Restores() bool { return d.calls != nil }

// Restore gives the application the state as of a record. open is nil at the beginning of the stream.
func (d *Driver) Restore(at app.Position, open func() (io.ReadCloser, error)) error {
	d.versions.told = false
	return Guarded(func() error {
		if err := d.calls.jump(at, open); err != nil || !d.calls.lost() {
			return err
		}
		return errors.New("the application takes over state in its own way, at transfer points, and a follower has none")
	})
}

// Deliver gives the application a batch, as a version of itself. dealt is false if it has started again meanwhile.
func (d *Driver) Deliver(batch []app.Record, version int) (dealt bool, err error) {
	err = Guarded(func() (err error) {
		if err = d.versions.act(d.app, version, batch[0].Ordinal); err != nil {
			return err
		}
		if d.calls == nil {
			_, err = deliver(d.app, batch)
		} else {
			_, err = d.calls.deliver(batch)
		}
		return err
	})
	if errors.Is(err, errRestarted) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("at ordinal %d: %w", batch[0].Ordinal, err)
	}
	return true, nil
}
