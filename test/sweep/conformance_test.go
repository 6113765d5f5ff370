//go:build !race

package sweep

import (
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
)

// TestConformance runs every kind of application through the operations of the sweep, both embedded and behind
// the application socket, in replicas and in the follower. The applications use every freedom of the contract in
// package app, and fail the scenario if their host breaks it. `make sweep` selects all operations.
func TestConformance(t *testing.T) {
	o := Options{Fault: "none", Scope: "one", Variant: variantSecure,
		Operation: "restart,reconfigure,transfer,repair,sizes"}
	for _, a := range []Application{
		{Name: "plain", Way: app.NoWay, New: func(p *Process) (app.Application, error) { return newDemanding(p), nil }},
		{Name: "snapshots", Way: app.EnginesWay, New: func(p *Process) (app.Application, error) {
			return demandingSnapshotter{newDemanding(p)}, nil
		}},
		{Name: "pages", Way: app.EnginesWay, New: func(p *Process) (app.Application, error) {
			return &demandingPages{demanding: newDemanding(p)}, nil
		}},
		{Name: "database", Way: app.EnginesWay, New: func(p *Process) (app.Application, error) {
			a, err := openDatabase(p)
			return app.Durable(demandingDatabase{demandingSnapshotter{newDemanding(p)}, app.DatabaseOf(a)}), err
		}},
		{Name: "own-transfer", Way: app.OwnWay, New: func(p *Process) (app.Application, error) {
			a, err := openTransferrer(p)
			return demandingTransferrer{newDemanding(p), a.(app.Resumer)}, err
		}},
	} {
		o.Applications = append(o.Applications, a, behindSocket(a))
		o.Scenarios += 2 * len(operations) // at most one for each pair and operation matches
	}
	if testing.Short() {
		o.Operation = "reconfigure"
	}
	Run(t, o)
}

// demanding is an application without snapshots, and the base of the others. It erases its arguments, reuses the memory
// of its results and snapshots, and blocks every call while a snapshot is open.
type demanding struct {
	process  *Process
	busy     atomic.Bool
	open     chan struct{} // has a token while a snapshot is open
	results  [][]byte
	snapshot []byte
}

func newDemanding(p *Process) *demanding { return &demanding{process: p, open: make(chan struct{}, 1)} }

// enter begins a call, and returns the function that ends it.
func (d *demanding) enter() (leave func()) {
	if d.busy.Swap(true) {
		d.process.Fatalf("two calls of the application overlap")
	}
	for _, r := range d.results {
		clear(r)
	}
	d.open <- struct{}{}
	<-d.open
	d.process.Compute(time.Millisecond) // so that an overlapping call can begin
	return func() { d.busy.Store(false) }
}

// enterAlone is enter for the calls that no snapshot may overlap.
func (d *demanding) enterAlone() (leave func()) {
	if len(d.open) > 0 {
		d.process.Fatalf("Snapshot, Restore or Clear was called before the previous snapshot was released")
	}
	return d.enter()
}

// consume erases a batch. The results move into the payloads where they fit, and last until the next call.
func (d *demanding) consume(batch []app.Record, results [][]byte) [][]byte {
	d.results = slices.Clone(results)
	for i, result := range results {
		if clear(batch[i].Payload); len(result) <= len(batch[i].Payload) {
			results[i] = append(batch[i].Payload[:0], result...)
		}
	}
	clear(batch[:cap(batch)])
	return results
}

func (d *demanding) Deliver(batch []app.Record) [][]byte {
	defer d.enter()()
	return d.consume(batch, d.process.Ledger.Deliver(batch))
}

// capture opens the only snapshot.
func (d *demanding) capture(take func() (app.Snapshot, error)) (app.Snapshot, error) {
	defer d.enterAlone()()
	taken, err := take()
	d.open <- struct{}{}
	return &demandingSnapshot{Snapshot: taken, owner: d}, err
}

type demandingSnapshot struct {
	app.Snapshot
	owner                   *demanding
	used, writing, released atomic.Bool
}

func (s *demandingSnapshot) WriteTo(to io.Writer) (int64, error) {
	if s.used.Swap(true) || s.released.Load() {
		s.owner.process.Fatalf("WriteTo was called twice, or after Release")
	}
	s.writing.Store(true)
	defer s.writing.Store(false)
	s.owner.process.Compute(30 * time.Millisecond)
	return s.Snapshot.WriteTo(to)
}

func (s *demandingSnapshot) Release() {
	if s.released.Swap(true) || s.writing.Load() {
		s.owner.process.Fatalf("Release was called twice, or during WriteTo")
	}
	s.Snapshot.Release()
	clear(s.owner.snapshot)
	<-s.owner.open
}

type demandingSnapshotter struct{ *demanding }

func (d demandingSnapshotter) Snapshot() (app.Snapshot, error) {
	return d.capture(func() (app.Snapshot, error) {
		d.snapshot = append(d.snapshot[:0], d.process.Ledger.Bytes()...)
		return app.Bytes(d.snapshot), nil
	})
}

func (d demandingSnapshotter) Restore(from io.Reader) error {
	defer d.enterAlone()()
	return d.process.Ledger.Restore(from)
}

// demandingPages has one page that never changes, followed by the ledger.
type demandingPages struct {
	*demanding
	pages app.Pages
}

func (d *demandingPages) Snapshot() (app.Snapshot, error) {
	return d.capture(func() (app.Snapshot, error) {
		_, _ = d.pages.WriteAt(d.process.Ledger.Bytes(), app.PageBytes) // the offset is valid
		return d.pages.Snapshot()
	})
}

func (d *demandingPages) Restore(from io.Reader) error {
	defer d.enterAlone()()
	if err := d.pages.Restore(from); err != nil {
		return err
	}
	return d.process.Ledger.Restore(io.NewSectionReader(&d.pages, app.PageBytes, d.pages.Size()-app.PageBytes))
}

type demandingDatabase struct {
	demandingSnapshotter
	db app.Database
}

func (d demandingDatabase) Position() ([]byte, error) { defer d.enter()(); return d.db.Position() }
func (d demandingDatabase) Clear() error {
	defer d.enterAlone()()
	return d.db.Clear()
}
func (d demandingDatabase) Restore(from io.Reader) error {
	defer d.enterAlone()()
	return d.db.Restore(from)
}

func (d demandingDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	defer d.enter()()
	results, err := d.db.Apply(batch, position)
	clear(position)
	return d.consume(batch, results), err
}

type demandingTransferrer struct {
	*demanding
	inner app.Resumer
}

func (d demandingTransferrer) Reset(epoch uint32) { defer d.enter()(); d.inner.Reset(epoch) }
func (d demandingTransferrer) Gap(after, next app.Position) {
	defer d.enter()()
	d.inner.Gap(after, next)
}

func (d demandingTransferrer) LastRecord() (uint32, app.Position, error) {
	defer d.enter()()
	return d.inner.LastRecord()
}

func (d demandingTransferrer) TransferPoint(at app.Position, requester int) error {
	defer d.enter()()
	return d.inner.TransferPoint(at, requester)
}

func (d demandingTransferrer) Deliver(batch []app.Record) [][]byte {
	defer d.enter()()
	return d.consume(batch, d.inner.Deliver(batch))
}
