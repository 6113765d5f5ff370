package sim

import (
	"log/slog"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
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
	slow      bool              // it takes its records in a task of its own, and so several ordinals at once
	busy      bool              // that task is scheduled
	jumped    bool              // the stream has continued after a checkpoint
	failed    bool              // the application is not called any more
}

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
		App: a.app, Self: r.id, Epoch: epoch, Running: c.Epoch, Version: c.ApplicationVersion, Rules: c.Rules,
		Later: c.Epoch > epoch, Records: a.records, Replies: a.replies, Checkpoints: r, Clock: &a.clock,
		Log: slog.New(slog.DiscardHandler),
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

// deliver records executed ordinals. Unless the application is slow, it takes them one at a time, so that the checkers
// see its state after each.
func (r *driver) deliver(all []effect.Delivery) {
	a := r.app
	for i := range all {
		a.executed, a.jumped = all[i:i+1], a.jumped || all[i].Jump != nil
		for a.deliverer.RecordStep() == delivery.Advanced {
		}
		switch {
		case !a.slow:
			r.runApp()
		case !a.busy:
			a.busy = true
			r.later(task{kind: applied}, r.runApp)
		}
		r.env.delivered(&all[i])
	}
}

// runApp lets the application take all records and checkpoints that wait for it.
func (r *driver) runApp() {
	a, step := r.app, delivery.Advanced
	for a.busy = false; !a.failed && step == delivery.Advanced; {
		step = a.deliverer.DeliverStep()
	}
	if step != delivery.Finished {
		return
	}
	// An application without snapshots or state transfer cannot follow a replica that installs a checkpoint.
	restores := delivery.Outlives(a.app, r.setup.cluster.ApplicationVersion)
	if a.failed = true; !r.byzantine && (!a.jumped || restores) {
		r.env.fail("the application of %s fails: %s", r.id, a.deliverer.Standing().Why)
	}
}
