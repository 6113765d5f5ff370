package delivery

import (
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/proto/feature"
)

// An application without snapshots comes to its state only by records.
//
// In the replica's process it is given every record when it starts. Those of the running epoch come from the log. Those
// of earlier epochs are the history in the checkpoint with which the epoch began.
//
// As a separate process it keeps its state itself, and its replica keeps neither the whole log nor the history. Under
// feature.CheckpointContent every checkpoint contains the most recent records instead, so that the process can follow
// its replica to a checkpoint, such as the end of an epoch. Both kinds write these, and so have equal checkpoints
// within an epoch.

// recentBytes is the size of the most recent records in a checkpoint. All replicas must use the same value.
const recentBytes = 16 << 20

// plain is such an application in the replica's process.
type plain struct{ app app.Application }

func (p *plain) deliver(batch []app.Record) ([][]byte, error) { return deliver(p.app, batch) }
func (p *plain) snapshot(*Due) (app.Snapshot, error)          { return nil, nil }
func (p *plain) way() app.Way                                 { return app.NoWay }
func (p *plain) lost() bool                                   { return false }
func (p *plain) attend(_, _ func())                           {}

func (p *plain) jump(at app.Position, open func() (io.ReadCloser, error)) error {
	if open != nil {
		return fmt.Errorf("cannot install the checkpoint at %s: it contains a snapshot, and this replica's application has "+
			"none; run the application of the other replicas, which implements app.Snapshotter", at)
	}
	return fmt.Errorf("no replica holds the records up to %s any more, and the application cannot get its state "+
		"without them: add snapshots (app.Snapshotter; in an existing cluster app.LateSnapshotter), or raise the "+
		"retention limits ([limits] in cluster.toml)", at)
}

// keep adds a turn to the history and to the recent records, if the application needs them or may turn out to.
func (d *Deliverer) keep(t *turn, version int) error {
	batch := t.batch
	if d.o.History != nil {
		if at := batch[0].Position(); !history.Follows(d.has, at) {
			return fmt.Errorf("the application did not receive the records between %s and %s: restart the replica", d.has, at)
		}
		if err := d.o.History.Add(batch); err != nil {
			d.o.Broke(err)
		}
	}
	before := d.has.Index
	d.has = batch[len(batch)-1].Position()
	switch {
	case d.declared() && d.calls.way() != app.NoWay:
		d.recent.Reset()
	case !IsProcess(d.o.App) || feature.CheckpointContent.In(d.o.Rules) && batch[0].Ordinal > d.unrecorded:
		for _, records := range t.shared {
			d.recent.AddShared(records, version, before)
			before = records[0].Total
		}
	}
	return nil
}

// errNoHistory says why a replica has no records for the checkpoint with which an epoch ends.
var errNoHistory = fmt.Errorf("%w: this replica has not kept all records, because it is ephemeral or no operators "+
	"were installed when it started", app.ErrNoSnapshot)

// records is what a checkpoint contains of an application without snapshots; nil if it contains nothing.
func (d *Deliverer) records(due *Due) (app.Snapshot, Content, error) {
	last := due.State.Begins != 0
	switch {
	case last && d.o.History != nil:
		return &whole{d.o.History, d.o.Version, due.Digest, d.o.Checkpoints}, History, nil
	case last && feature.CheckpointContent.In(d.o.Rules) && d.recent.Complete():
		return d.recent.Snapshot(), History, nil
	case last && !IsProcess(d.o.App):
		return nil, Nothing, errNoHistory
	case feature.CheckpointContent.In(d.o.Rules):
		return d.recent.Snapshot(), Recent, nil
	}
	return nil, Nothing, nil
}

// whole is every record of the stream, up to a checkpoint.
type whole struct {
	file        *history.File
	version     int      // of the application, in this epoch
	sum         [32]byte // digest of the stream
	checkpoints Checkpoints
}

// WriteTo implements app.Snapshot.
func (w *whole) WriteTo(to io.Writer) (int64, error) {
	var parts []io.Reader
	if base := w.file.Base(); base > 0 {
		from, err := w.checkpoints.After(base)
		if err != nil {
			return 0, err
		}
		if from.Open == nil {
			return 0, fmt.Errorf("the checkpoint of ordinal %d has no records", base)
		}
		earlier, err := from.Open()
		if err != nil {
			return 0, err
		}
		defer func() { _ = earlier.Close() }()
		parts = append(parts, earlier)
	}
	last, err := w.file.Records()
	if err != nil {
		return 0, err
	}
	return history.Join(to, w.version, w.sum, append(parts, last)...)
}

// Release implements app.Snapshot.
func (*whole) Release() {}

// replay gives the application the records of a history that it has not dealt with.
func (d *Deliverer) replay(to *jump) error {
	from, err := to.open()
	if err != nil {
		return fmt.Errorf("%w: %w", errUnread, err)
	}
	defer func() { _ = from.Close() }()
	r := history.NewReader(from)
	err = replay(r, &d.has, to.at, func(batch []app.Record) error {
		if d.interrupted.Load() {
			return errEnding
		}
		results, err := d.replayBatch(batch, r.Version())
		if err == nil {
			d.replies = d.reply(d.replies[:0], batch, results, nil)
		}
		return err
	})
	if err == nil && d.o.History != nil {
		d.o.History.Follow(to.at.Ordinal, r.Bytes())
	}
	return err
}

// replayBatch gives the application a batch of a history.
func (d *Deliverer) replayBatch(batch []app.Record, version int) ([][]byte, error) {
	if d.db != nil {
		return d.versions.applyDatabase(d.o.App, d.db, batch, version)
	}
	if err := d.versions.act(d.o.App, version, batch[0].Ordinal); err != nil {
		return nil, err
	}
	if _, ok := d.calls.(*plain); ok {
		d.recent.Add(batch, version, d.has.Index)
	}
	return d.calls.deliver(batch)
}

// replayToProcess gives a separate process those records of a checkpoint that it lacks. The socket refuses a process
// that also lacks earlier ones.
func (d *Deliverer) replayToProcess(to *jump) error {
	from, err := to.open()
	if err != nil {
		return fmt.Errorf("%w: %w", errUnread, err)
	}
	defer func() { _ = from.Close() }() // the checkpoint stays in its store until then
	start, r := to.at, history.NewReader(from)
	switch first, err := r.Batch(app.Position{}, 1, 1); {
	case errors.Is(err, io.EOF):
	case err != nil:
		return fmt.Errorf("%w: %w", errUnread, err)
	default:
		start = app.Position{Ordinal: first[0].Ordinal - 1, Index: r.Before()}
	}
	if err := d.load(to); err != nil {
		return fmt.Errorf("%w: %w", errUnread, err)
	}
	// This rewinds the socket, which then skips the records that the process has. It also waits for the process.
	d.o.Missed(start.Ordinal)
	if err := d.calls.jump(start, nil); err != nil {
		return err
	}
	if d.has = start; d.calls.way() == app.OwnWay {
		return d.skipTo(&jump{at: to.at})
	}
	return d.replay(to)
}

// load replaces the recent records by those of a checkpoint.
func (d *Deliverer) load(c *jump) error {
	from, err := c.open()
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	return d.recent.Load(from)
}

// replay calls each with the records of a history after has, in batches, and advances has. The history ends at end.
func replay(r *history.Reader, has *app.Position, end app.Position, each func([]app.Record) error) error {
	for {
		batch, err := r.Batch(*has, batchRecords, batchBytes)
		if len(batch) > 0 {
			if err := each(batch); err != nil {
				return err
			}
			*has = batch[len(batch)-1].Position()
		}
		switch {
		case errors.Is(err, io.EOF) && has.Less(end):
			return fmt.Errorf("%w: its history ends at %s instead of %s", errUnread, *has, end)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("%w: %w", errUnread, err)
		}
	}
}

// relived says that the application has been given the records of earlier epochs, or never will be.
func (r *Records) relived() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.backlog.early = false
}
