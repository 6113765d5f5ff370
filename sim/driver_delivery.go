package sim

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/delivery"
	"github.com/primebft/prime/internal/reply"
)

// application is the application of one replica process behind the production delivery logic. It continues from one
// epoch to the next.
type application struct {
	app       app.Application
	queues    config.Queues
	replies   *reply.Store
	records   *delivery.Records
	deliverer *delivery.Deliverer
	clock     delivery.ManualClock
	executed  []effect.Delivery // that the deliverer has not taken yet
	failed    bool              // the application is not called any more
}

// smallQueues are the delivery queues of a simulated replica, unless its local settings are drawn.
var smallQueues = config.Queues{WatchBytes: 16 << 10, DeliverBytes: 64 << 10, ReplyBytes: 1 << 20}

func newApplication(a app.Application, q config.Queues) *application {
	return &application{app: a, queues: q, replies: reply.New(q.ReplyBytes)}
}

// attach connects the replica to a new application, or to the one that its process ran in the previous epoch.
func (r *driver) attach(a *application) {
	c := &r.setup.cluster
	if r.app = a; a.records == nil {
		a.records = delivery.NewRecords(int(r.id), c.Epoch, a.queues.WatchBytes, a.queues.DeliverBytes)
	}
	o := delivery.Options{
		App: a.app, Self: r.id, Epoch: epoch, Running: c.Epoch, Version: c.ApplicationVersion, Records: a.records,
		Replies: a.replies, Checkpoints: r, Clock: &a.clock, Log: slog.New(slog.DiscardHandler),
		Take: func([]effect.Delivery) (all []effect.Delivery) {
			all, a.executed = a.executed, nil
			return all
		},
		Asks: func([32]byte) bool { return true }, Progress: func() {}, Missed: func(uint64) {},
		Request:   func() { r.later(task{kind: requested}, func() { r.give(core.Input{Transfer: true}) }) },
		Replaying: func() bool { return r.replaying },
		Broke:     func(err error) { r.env.fail("the stream of %s cannot continue: %v", r.id, err) },
		Crash:     func(err error) { r.env.fail("the application of %s has a defect: %v", r.id, err) },
	}
	if a.deliverer == nil {
		a.deliverer = delivery.New(o)
		return
	}
	a.deliverer.End()
	a.records.Enter(int(r.id), c.Epoch)
	a.deliverer = a.deliverer.Succeed(o)
}

// deliver passes executed ordinals to the application one at a time, so that the checkers see its state after each.
func (r *driver) deliver(all []effect.Delivery) {
	a := r.app
	for i := range all {
		a.executed = all[i : i+1]
		for a.deliverer.RecordStep() == delivery.Advanced {
		}
		step := delivery.Advanced
		for !a.failed && step == delivery.Advanced {
			step = a.deliverer.DeliverStep()
		}
		if step == delivery.Finished {
			// An application without snapshots or state transfer cannot follow a replica that installs a checkpoint.
			if a.failed = true; !r.byzantine && (all[i].Jump == nil || delivery.Outlives(a.app)) {
				r.env.fail("the application of %s fails at ordinal %d: %s", r.id, all[i].Ordinal, a.deliverer.Standing().Why)
			}
		}
		r.env.delivered(&all[i])
	}
}

// appState is the state of a hashApp: a hash chain of all updates up to an ordinal.
type appState struct {
	ordinal uint64
	chain   [32]byte
}

// then returns the state after the records of one ordinal.
func (s appState) then(records []app.Record) appState {
	b := binary.LittleEndian.AppendUint64(s.chain[:], records[0].Ordinal)
	for i := range records {
		if r := &records[i]; !r.NoOp() {
			b = append(binary.LittleEndian.AppendUint64(append(b, r.Client[:]...), r.Seq), r.Payload...)
		}
	}
	return appState{records[0].Ordinal, sha256.Sum256(b)}
}

// chainOf returns the hash chain in a checkpoint of a hashApp.
func chainOf(c *stored) [32]byte { return [32]byte(c.snapshot) }

// hashApp is the simulator's own application. The result of an update depends on all updates before it.
type hashApp struct {
	appState
	previous appState // before the last ordinal or restore
}

// Deliver implements app.Application.
func (a *hashApp) Deliver(batch []app.Record) [][]byte {
	results := make([][]byte, 0, len(batch))
	for len(batch) > 0 {
		total := batch[0].Total
		a.previous, a.appState, batch = a.appState, a.then(batch[:total]), batch[total:]
		result := a.chain
		for range total {
			results = append(results, result[:8])
		}
	}
	return results
}

// Snapshot implements app.Snapshotter.
func (a *hashApp) Snapshot() (app.Snapshot, error) {
	chain := a.chain
	return app.Bytes(binary.LittleEndian.AppendUint64(chain[:], a.ordinal)), nil
}

// Restore implements app.Snapshotter.
func (a *hashApp) Restore(from io.Reader) error {
	b, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	if len(b) != len(a.chain)+8 {
		return fmt.Errorf("%d bytes are not a snapshot of this application", len(b))
	}
	a.previous, a.appState = a.appState, appState{binary.LittleEndian.Uint64(b[len(a.chain):]), [32]byte(b)}
	return nil
}

// follows returns an error unless the application has just processed d, with no gap before it.
func (a *hashApp) follows(d *effect.Delivery) error {
	switch {
	case d.Jump != nil && a.ordinal != d.Ordinal:
		return fmt.Errorf("goes on after ordinal %d, whose state is not on its disk", d.Ordinal)
	case d.Jump == nil && (a.ordinal != d.Ordinal || a.previous.ordinal+1 != d.Ordinal):
		return fmt.Errorf("executes ordinal %d after ordinal %d", d.Ordinal, a.previous.ordinal)
	}
	return nil
}

// nullApp is the application of a Byzantine replica in a run with the user's application. It accepts any snapshot.
type nullApp struct{}

// Deliver implements app.Application.
func (nullApp) Deliver(batch []app.Record) [][]byte { return make([][]byte, len(batch)) }

// Snapshot implements app.Snapshotter.
func (nullApp) Snapshot() (app.Snapshot, error) { return app.Bytes(nil), nil }

// Restore implements app.Snapshotter.
func (nullApp) Restore(io.Reader) error { return nil }
