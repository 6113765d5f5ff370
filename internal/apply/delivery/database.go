package delivery

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
)

// openDatabase opens the database of an application; the result is nil if it has none.
func openDatabase(a app.Application, cluster [32]byte) (s *database.Store, err error) {
	db := app.DatabaseOf(a)
	if db == nil {
		return nil, nil
	}
	err = Guarded(func() (err error) {
		s, err = database.Open(db, cluster)
		return err
	})
	return s, err
}

// enterDatabase prepares the database for the epoch, and has it rebuilt if it must not be resumed.
func (d *Deliverer) enterDatabase() error {
	if !d.db.Resuming() {
		return nil
	}
	_, stored := d.db.Stored()
	why, rebuild := "", d.db.Distrust
	switch {
	case stored.Epoch < d.o.Epoch:
		why, rebuild = "the cluster has been reset", d.db.Begin
	case d.o.Wrong:
		why = "its state has diverged from that of the other replicas"
	case d.o.LostState:
		why = "the replica is ephemeral or has lost its own state"
	default:
		d.o.Log.Info("the application's database resumes", "after", stored.At.String())
		return nil
	}
	d.o.Log.Warn("the application's database will be rebuilt from the cluster", "why", why, "had", stored.At.String())
	return Guarded(rebuild)
}

// Err returns, after New or Succeed, the reason why the application's database cannot be used. The first DeliverStep
// then fails.
func (d *Deliverer) Err() error { return d.dbErr }

// DatabaseAhead is database.Store.Ahead, and false for an application without a database.
func (d *Deliverer) DatabaseAhead() bool { return d.db.Ahead() }

// CannotSnapshot returns an error if the checkpoint of an ordinal was skipped because the application's database has
// later records, and still has. Any goroutine may call it.
func (d *Deliverer) CannotSnapshot(ordinal uint64) error {
	if !d.db.Ahead() || ordinal == 0 || d.overtaken.Load() != ordinal {
		return nil
	}
	return fmt.Errorf("its application's database has records after ordinal %d, where its write-ahead log ends; stop the "+
		"replica, move the database aside and restart, so that the database is rebuilt without them", ordinal)
}

// databaseSnapshot is the database's part of a checkpoint.
func (d *Deliverer) databaseSnapshot(due *Due) (app.Snapshot, error) {
	if d.db.Ahead() {
		d.overtaken.Store(due.State.Ordinal)
	}
	return d.db.Snapshot()
}

// installDatabase continues a database's stream after a checkpoint. open is nil if the checkpoint has no snapshot.
func installDatabase(db *database.Store, c database.Point, open func() (io.ReadCloser, error)) (bool, error) {
	return db.Install(c, func(load func(io.Reader) error) error { return restore(c.At, open, load) })
}

// applyDatabase gives a database those records of a batch that it lacks, as a version of the application a. The results
// of the others are unknown.
func (v *versions) applyDatabase(a app.Application, db *database.Store, batch []app.Record,
	version int) ([][]byte, error) {
	skipped, err := db.Skip(batch)
	if err != nil {
		return nil, err
	}
	results, rest := slices.Repeat([][]byte{unknown}, skipped), batch[skipped:]
	switch {
	case db.Ahead():
		return results, nil
	case len(rest) == 0: // a snapshot may be next, and its format may depend on the version
		return results, v.act(a, version, batch[skipped-1].Ordinal+1)
	}
	if err := v.act(a, version, rest[0].Ordinal); err != nil {
		return nil, err
	}
	applied, err := db.Apply(rest)
	return append(results, applied...), err
}

// OpenDatabase opens the application's database, if it has one. It precedes all other calls.
func (d *Driver) OpenDatabase(cluster [32]byte) (err error) {
	d.db, err = openDatabase(d.app, cluster)
	return err
}

// Enter sets the epoch in which the replicas named the checkpoint that is installed next.
func (d *Driver) Enter(epoch uint32) { d.epoch = epoch }

// Ahead reports whether the application's database has records that the stream has yet to confirm. Any goroutine may
// call it.
func (d *Driver) Ahead() bool { return d.db.Ahead() }

// Invalidate makes the next start rebuild the application's database, if it has one.
func (d *Driver) Invalidate() error {
	if d.db == nil {
		return nil
	}
	return Guarded(d.db.Invalidate)
}

// databaseSnapshot captures the database's state. A failure is also kept for the next Deliver.
func (d *Driver) databaseSnapshot() (app.Snapshot, error) {
	taken, err := d.db.Snapshot()
	if err != nil || taken == nil {
		if !errors.Is(err, app.ErrNoSnapshot) {
			d.failure = err
		}
		return nil, err
	}
	return taken, nil
}
