package driver

import (
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/wal"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/sim/kernel"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// walState is the write-ahead log of a durable replica: package storage/file on a simulated disk.
type walState struct {
	Log       *file.Log // nil: the replica is ephemeral
	writer    wal.Writer
	Writing   *host.Write // the commit in flight; nil if there is none
	records   []storage.Record
	replaying bool
	Last      clock.Instant // of the last input that was replayed; Never if there was no replay
}

// Open opens the WAL in a directory and builds the host. If replay is true, an earlier process has begun the WAL, and
// the caller must call Driver.Replay. used says that the replica has run in this epoch: an empty WAL is then
// host.ErrNoLog. The application must be attached.
func (r *Driver) Open(dir string, o file.Options, log host.Log, used bool) (replay bool, err error) {
	opened, err := file.Open(dir, o)
	if err != nil {
		return false, err
	}
	log.Usable = r.usable
	settings := r.Settings
	settings.Log, settings.Wall = &log, r.wall()
	if replay, err = r.Setup.Shared.OpenLog(opened, settings, used); err != nil {
		return false, err
	}
	r.Log, r.Settings = opened, settings
	return replay, r.Start()
}

// Replay restores the host and the application from the WAL. The next input must be Resumption.
func (r *Driver) Replay() (err error) {
	past := host.Past{Log: r.Log, Start: r.Settings.Log.Start, Limits: r.Setup.Wire, Complete: r.Signer.Complete,
		Do: r.worker.Do}
	r.replaying = true
	r.Last, err = r.Host.Restore(&past, func(e *wal.Entry, out *effect.Output) error {
		if err := r.env.Replayed(e, out); err != nil {
			return err
		}
		r.deliver(out.Deliver)
		if s := out.Stable; s != nil {
			r.keeper.Learn(transfer.Target{Ordinal: s.Ordinal, Digest: s.Digest})
			r.reportStable()
		}
		return nil
	})
	if r.replaying = false; err != nil {
		return err
	}
	r.App.Applier.RecordStep() // reports a checkpoint that the stream still lacks
	return nil
}

// Resumption restarts the replica's clock after the last input of the WAL, and returns the input with which the host
// continues.
func (r *Driver) Resumption(timing core.Timing) func(now clock.Instant) {
	r.Offset += r.Local() - r.Last - 1
	wall := r.wall()
	return func(now clock.Instant) { r.Host.Resume(now, wall, timing) }
}

// write begins a commit.
func (r *Driver) write(w *host.Write) {
	r.prepare(w)
	r.later(Task{Kind: kernel.Synced}, func() {
		err := r.Commit()
		r.Writing = nil
		r.env.Committed(w, err, func(now clock.Instant) { r.Host.Written(now, r.Log.Extent(), err) })
	})
}

func (r *Driver) prepare(w *host.Write) {
	r.writer.Reuse(r.records)
	r.Writing, r.records = w, w.Records(&r.writer, r.Log.Extent().Next)
}

// Commit performs the commit in flight on the disk.
func (r *Driver) Commit() error {
	if len(r.records) > 0 {
		if err := r.Log.Commit(r.records); err != nil {
			return err
		}
	}
	if r.Writing.Drop > 0 {
		return r.Log.Drop(r.Writing.Drop)
	}
	return nil
}

// ShutDown writes what a replica writes in an orderly shutdown: the commit in flight, and then the remaining inputs.
// The caller must end the process.
func (r *Driver) ShutDown() {
	if r.Writing != nil {
		if r.Commit() != nil {
			return
		}
		r.Host.Written(r.Local(), r.Log.Extent(), nil)
	}
	if rest := r.Host.Rest(); rest != nil {
		if r.prepare(rest); r.Commit() == nil {
			r.Host.Written(r.Local(), r.Log.Extent(), nil)
		}
	}
}
