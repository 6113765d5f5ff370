package delivery

import (
	"errors"
	"fmt"
	"io"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/history"
	"github.com/primebft/prime/internal/reply"
)

// An application that has no way to state that it lacks is given every record when it starts. Those of the epoch that
// runs come from the replica's log. Those of earlier ones are in the checkpoint with which the epoch began, as if they
// were the application's snapshot.

// plain is such an application.
type plain struct {
	app app.Application
	o   *Options     // of who delivers
	has app.Position // last record that it has dealt with
}

func (p *plain) way() app.Way       { return app.NoWay }
func (p *plain) lost() bool         { return false }
func (p *plain) attend(_, _ func()) {}

func (p *plain) deliver(batch []app.Record) ([][]byte, error) {
	if p.o.History != nil {
		if at := batch[0].Position(); !history.Follows(p.has, at) {
			return nil, fmt.Errorf("the application was not given the records between %s and %s: start the replica again",
				p.has, at)
		}
		if err := p.o.History.Add(batch); err != nil {
			p.o.Broke(err)
		}
	}
	p.has = batch[len(batch)-1].Position()
	return deliver(p.app, batch)
}

func (p *plain) jump(at app.Position, _ func() (io.ReadCloser, error)) error {
	return fmt.Errorf("the records up to %s are held by no replica any more, and the application has no way to get the "+
		"state without them: implement app.Snapshotter, or app.Transferrer, or raise the limits of what is kept ([limits] "+
		"in cluster.toml)", at)
}

// errNoHistory says why a replica has no records for the checkpoint with which an epoch ends.
var errNoHistory = fmt.Errorf("%w: this replica has not kept all records, because it is ephemeral or no operators "+
	"were installed when it started", app.ErrNoSnapshot)

// snapshot is all records, for the checkpoint with which an epoch ends, and nothing for others.
func (p *plain) snapshot(due *Due) (app.Snapshot, error) {
	if due.State.Begins == 0 {
		return nil, nil
	}
	if p.o.History == nil {
		return nil, errNoHistory
	}
	return &whole{p.o.History, p.o.Version, due.Digest, p.o.Checkpoints}, nil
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

// errUnread says that the records of earlier epochs could not be read.
var errUnread = errors.New("the records of earlier epochs cannot be read")

// mostReads is how often they are read: a part that is damaged comes from others.
const mostReads = 4

// relive gives an application the records of earlier epochs that it has not dealt with.
func (d *Deliverer) relive(p *plain, to *jump) error {
	defer d.o.Records.relived()
	for reads := 1; ; reads++ {
		err := d.read(p, to)
		if !errors.Is(err, errUnread) || reads == mostReads {
			return err
		}
		d.o.Log.Warn("the records of earlier epochs cannot be read to their end; others have them, too", "error", err)
		again, missing := d.o.Checkpoints.After(to.at.Ordinal)
		if missing != nil || again.Open == nil {
			return errors.Join(err, missing)
		}
		to = again.jump()
	}
}

// read gives it those that can be read.
func (d *Deliverer) read(p *plain, to *jump) error {
	from, err := to.open()
	if err != nil {
		return fmt.Errorf("%w: %w", errUnread, err)
	}
	defer func() { _ = from.Close() }()
	var replies []reply.Reply
	for r := history.NewReader(from); ; {
		if d.interrupted.Load() {
			return errEnding
		}
		batch, err := r.Batch(p.has, batchRecords, batchBytes)
		if len(batch) > 0 {
			if err := d.versions.act(d.o.App, r.Version(), batch[0].Ordinal); err != nil {
				return err
			}
			results, err := deliver(p.app, batch)
			if err != nil {
				return err
			}
			p.has = batch[len(batch)-1].Position()
			replies = d.reply(replies[:0], batch, results, nil)
		}
		switch {
		case errors.Is(err, io.EOF) && p.has.Less(to.at):
			return fmt.Errorf("%w: they end at %s, and the epoch before did at %s", errUnread, p.has, to.at)
		case errors.Is(err, io.EOF):
			if p.o.History != nil {
				p.o.History.Follow(to.at.Ordinal, r.Bytes())
			}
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

// succeed lets the application go on in the next epoch, whose records are kept in a file of their own. The stream is
// where the epoch before has ended, or it is about to jump there.
func (p *plain) succeed(o *Options) {
	before := int64(0)
	if p.o.History != nil {
		before = p.o.History.Size()
	}
	if p.o = o; o.History != nil {
		o.History.Follow(o.Records.Position().Ordinal, before)
	}
}
