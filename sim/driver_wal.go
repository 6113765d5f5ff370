package sim

import (
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// walState is the write-ahead log of a durable replica: package storage/file on a simulated disk.
type walState struct {
	log       *file.Log // nil: the replica is ephemeral
	writer    wal.Writer
	writing   *host.Write // the commit in flight; nil if there is none
	records   []storage.Record
	replaying bool
	last      clock.Instant // of the last input that was replayed; Never if there was no replay
}

// open opens the WAL in a directory and builds the host. If replay is true, an earlier process has begun the WAL, and
// the caller must call driver.replay. used says that the replica has run in this epoch: an empty WAL is then
// host.ErrNoLog. The application must be attached.
func (r *driver) open(dir string, o file.Options, log host.Log, used bool) (replay bool, err error) {
	opened, err := file.Open(dir, o)
	if err != nil {
		return false, err
	}
	log.Keeps, log.Usable = delivery.Outlives(r.app.app, r.setup.cluster.ApplicationVersion), r.store.has
	settings := r.settings
	settings.Log, settings.Wall = &log, r.wall()
	if replay, err = r.setup.shared.OpenLog(opened, settings, used); err != nil {
		return false, err
	}
	r.log, r.settings = opened, settings
	return replay, r.start()
}

// replay restores the host and the application from the WAL. The next input must be resumption.
func (r *driver) replay() (err error) {
	past := host.Past{Log: r.log, Start: r.settings.Log.Start, Limits: r.setup.wire, Complete: r.signer.Complete,
		Do: r.worker.Do}
	r.replaying = true
	r.last, err = r.host.Restore(&past, func(e *wal.Entry, out *effect.Output) error {
		if err := r.env.replayed(e, out); err != nil {
			return err
		}
		r.deliver(out.Deliver)
		r.settle(out.Stable)
		return nil
	})
	if r.replaying = false; err != nil {
		return err
	}
	r.stable = max(r.stable, r.host.Core().Status().Stable)
	r.app.deliverer.RecordStep() // reports a checkpoint that the stream still lacks
	return nil
}

// resumption restarts the replica's clock after the last input of the WAL, and returns the input with which the host
// continues.
func (r *driver) resumption(timing core.Timing) func(now clock.Instant) {
	r.offset += r.local() - r.last - 1
	wall := r.wall()
	return func(now clock.Instant) { r.host.Resume(now, wall, timing) }
}

// write begins a commit.
func (r *driver) write(w *host.Write) {
	r.prepare(w)
	r.later(task{kind: synced}, func() {
		err := r.commit()
		r.writing = nil
		r.env.committed(w, err, func(now clock.Instant) { r.host.Written(now, r.log.Extent(), err) })
	})
}

func (r *driver) prepare(w *host.Write) {
	r.writing, r.records = w, w.Records(&r.writer, r.log.Extent().Next)
}

// commit performs the commit in flight on the disk.
func (r *driver) commit() error {
	if len(r.records) > 0 {
		if err := r.log.Commit(r.records); err != nil {
			return err
		}
	}
	if r.writing.Drop > 0 {
		return r.log.Drop(r.writing.Drop)
	}
	return nil
}

// shutDown writes what a replica writes in an orderly shutdown: the commit in flight, and then the remaining inputs.
// The caller must end the process.
func (r *driver) shutDown() {
	if r.writing != nil {
		if r.commit() != nil {
			return
		}
		r.host.Written(r.local(), r.log.Extent(), nil)
	}
	if rest := r.host.Rest(); rest != nil {
		if r.prepare(rest); r.commit() == nil {
			r.host.Written(r.local(), r.log.Extent(), nil)
		}
	}
}
