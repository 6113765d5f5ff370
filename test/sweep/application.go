package sweep

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	dbstore "github.com/primebft/prime/internal/apply/database"
)

// Application is a kind of application that the sweep runs. It keeps its state in Process.Ledger.
type Application struct {
	Name string // without commas or spaces
	// Way selects the operations that the application supports. With app.OwnWay, the cluster has no follower.
	Way app.Way
	// New is called at each start of a replica or follower. An error counts as an exit of the process.
	New func(p *Process) (app.Application, error)

	stores   bool // it resumes from Process.Disk
	separate bool // it runs behind the application socket
}

// volatile reports whether the cluster loses the state unless f+1 applications stay up.
func (a Application) volatile() bool { return a.Way == app.OwnWay && !a.stores }

// Process is one run of a replica or follower, as its application sees it.
type Process struct {
	ID     int       // of the replica; 0 for a follower
	Dir    string    // its data directory, on a file system of package vfs
	Ledger *Ledger   // the state that the sweep checks; empty at the start
	Disk   *sync.Map // the application's durable storage, which survives all but the loss of the disk
	Shared *sync.Map // common to all applications of the cluster

	machine  *machine
	killed   chan struct{}
	hit      atomic.Bool            // one of its calls has failed or hung
	closing  atomic.Bool            // the sweep has begun its shutdown
	unsynced atomic.Pointer[string] // the segment of its log in which a commit has failed to sync
	cleanups []func()
	separate atomic.Pointer[separate] // the latest process of its application, if that is not embedded
	// unverifiable says that the host cannot trust a stored state, which the contract lets it clear. A follower's socket
	// carries no digest, and cannot invalidate a state that has diverged.
	unverifiable bool
}

// Commit is a transaction of the application's own storage, at which the sweep may inject a fault. The application
// must modify Disk only if the result is nil.
func (p *Process) Commit(name string) error {
	if err := p.machine.cluster.injector.before(p.machine, kindCommit, "database/"+name); err != nil {
		return err
	}
	if isClosed(p.killed) {
		return errKilled
	}
	return nil
}

// Compute models work of the application, which would otherwise take no virtual time.
func (*Process) Compute(d time.Duration) { time.Sleep(d) }

// Killed returns a channel that is closed when the process has crashed or exited.
func (p *Process) Killed() <-chan struct{} { return p.killed }

// Cleanup registers a function that runs after the replica or follower was closed. Call it only during New.
func (p *Process) Cleanup(f func()) { p.cleanups = append(p.cleanups, f) }

// Fatalf fails the scenario. Any goroutine may call it.
func (p *Process) Fatalf(format string, args ...any) {
	p.machine.cluster.fatalf(p.machine.name+": "+format, args...)
}

// Applications returns the applications of `make sweep`.
func Applications() []Application {
	return []Application{
		{Name: "snapshots", Way: app.EnginesWay, New: func(p *Process) (app.Application, error) { return p.Ledger, nil }},
		{Name: "plain", Way: app.NoWay, New: func(p *Process) (app.Application, error) {
			return app.Func(p.Ledger.Execute), nil
		}},
		{Name: "database", Way: app.EnginesWay, New: openDatabase, stores: true},
		{Name: "own-transfer", Way: app.OwnWay, New: openTransferrer, stores: true},
	}
}

// recoveryApplications returns every kind of application, for the recovery matrix and the swarm.
func recoveryApplications() []Application {
	all := Applications()
	for _, a := range Applications() {
		if a.Way == app.NoWay {
			a.New, a.stores = openJournal, true
		}
		all = append(all, behindSocket(a))
	}
	return append(all, Application{Name: "volatile-transfer", Way: app.OwnWay, New: openVolatileTransferrer})
}

// database is a model of a database with durable transactions.
type database struct {
	process  *Process
	position []byte
	ordinal  uint64 // of the last valid position, which the engine invalidates before Clear
}

// committed is the durable content of a database.
type committed struct {
	entries  []entry
	position []byte
	ordinal  uint64
	flawed   bool
}

func openDatabase(p *Process) (app.Application, error) {
	d := &database{process: p}
	d.load()
	if p.machine.cluster.operation.versioned {
		return app.Durable(struct {
			*database
			versions
		}{d, versions{p}}), nil
	}
	return app.Durable(d), nil
}

func (d *database) load() {
	stored, _ := d.process.Disk.Load("database")
	c, _ := stored.(committed)
	d.process.Ledger.set(c.entries, c.flawed)
	d.position, d.ordinal = c.position, c.ordinal
}

// lostAfterCommit is the key in Process.Disk of the content to which the database returns after its next commit.
const lostAfterCommit = "lost after commit"

func (d *database) transact(name string, change func() error) error {
	p := d.process
	if err := p.Commit(name); err != nil {
		return err
	}
	err := change()
	if isClosed(p.killed) { // at a gate
		return errKilled
	}
	p.Disk.Store("database", committed{p.Ledger.get(), d.position, d.ordinal, p.Ledger.isFlawed()})
	if earlier, lost := p.Disk.LoadAndDelete(lostAfterCommit); lost {
		p.Disk.Store("database", earlier)
		d.load()
	}
	return err
}

func (d *database) Position() ([]byte, error) {
	d.process.pass(callOpen)
	return d.position, d.process.Commit("position")
}

func (d *database) Snapshot() (app.Snapshot, error) { return d.process.Ledger.Snapshot() }

func (d *database) Apply(batch []app.Record, position []byte) (results [][]byte, err error) {
	err = d.transact("apply", func() error {
		results, d.position = d.process.Ledger.Deliver(batch), bytes.Clone(position)
		if point, err := dbstore.PointOf(position); err == nil {
			d.ordinal = point.At.Ordinal
		}
		return nil
	})
	return results, err
}

func (d *database) Clear() error {
	p := d.process
	c := p.machine.cluster
	if c.operation.keepsDatabase && !p.unverifiable && c.scenario.Fault != damage && len(p.Ledger.get()) > 0 &&
		!d.lacksDiscardedRecords() {
		p.Fatalf("an intact database was cleared, although the records that it lacks are available")
	}
	return d.transact("clear", func() error { d.process.Ledger.Clear(); return nil })
}

// lacksDiscardedRecords reports whether this is a follower's database, and f+k+1 replicas no longer hold the records
// after its position. A replica that restarts from a checkpoint holds none from before it.
func (d *database) lacksDiscardedRecords() bool {
	if d.process.ID != 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Microsecond)
	defer cancel()
	discarded := 0
	for _, m := range d.process.machine.cluster.replicas() {
		if s := m.up(); s != nil {
			if _, err := s.replica.Records(ctx, d.ordinal+1); errors.Is(err, prime.ErrRecordsGone) {
				discarded++
			}
		}
	}
	return discarded >= 2
}

func (d *database) Restore(from io.Reader) error {
	return d.transact("restore", func() error { return d.process.Ledger.Restore(from) })
}
