package driver

import (
	"log/slog"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/sim/kernel"
)

// Application is the application of one replica process behind the production delivery logic. It continues from one
// epoch to the next.
type Application struct {
	app       app.Application
	queues    config.Queues
	Replies   *reply.Store
	Records   *delivery.Records
	Deliverer *delivery.Deliverer
	clock     delivery.ManualClock
	executed  []effect.Delivery // that the deliverer has not taken yet
	Slow      bool              // it takes its records in a task of its own, and so several ordinals at once
	busy      bool              // that task is scheduled
	jumped    bool              // the stream has continued after a checkpoint
	Failed    bool              // the application is not called any more
}

func NewApplication(a app.Application, q config.Queues) *Application {
	return &Application{app: a, queues: q, Replies: reply.New(q.ReplyBytes)}
}

// Attach connects the replica to a new application, or to the one that its process ran in the previous epoch.
func (r *Driver) Attach(a *Application) {
	c := &r.Setup.Cluster
	if r.App = a; a.Records == nil {
		a.Records = delivery.NewRecords(int(r.ID), c.Epoch, a.queues.WatchBytes, a.queues.DeliverBytes)
	}
	o := delivery.Options{
		Self: r.ID, Epoch: kernel.FirstEpoch, Running: c.Epoch, Version: c.ApplicationVersion, Rules: c.Rules,
		Later: c.Epoch > kernel.FirstEpoch, Records: a.Records, Replies: a.Replies, Checkpoints: r, Clock: &a.clock,
		Cluster: c.ID, Group: group.MustNew(c.F, c.K), Log: slog.New(slog.DiscardHandler),
		Take: func([]effect.Delivery) (all []effect.Delivery) {
			all, a.executed = a.executed, nil
			return all
		},
		Asks: func([32]byte) bool { return true }, Progress: func() {}, Missed: func(uint64) {},
		Request:   func() { r.later(Task{Kind: kernel.Requested}, func() { r.Give(core.Input{Transfer: true}) }) },
		Replaying: func() bool { return r.replaying },
		Broke:     func(err error) { r.env.Fail("the stream of %s cannot continue: %v", r.ID, err) },
		Crash:     func(err error) { r.env.Fail("the application of %s has a defect: %v", r.ID, err) },
	}
	if a.Deliverer == nil {
		a.Deliverer = delivery.New(delivery.NewAdapter(a.app), o)
		return
	}
	a.Deliverer.End()
	a.Records.Enter(int(r.ID), c.Epoch)
	a.Deliverer = delivery.New(a.Deliverer.Adapter(), o)
}

// Prepare implements delivery.Checkpoints. The driver releases each snapshot at once.
func (*Driver) Prepare(*delivery.Due) {}

// deliver records executed ordinals. Unless the application is slow, it takes them one at a time, so that the checkers
// see its state after each.
func (r *Driver) deliver(all []effect.Delivery) {
	a := r.App
	for i := range all {
		a.executed, a.jumped = all[i:i+1], a.jumped || all[i].Jump != nil
		for a.Deliverer.RecordStep() == delivery.Advanced {
		}
		switch {
		case !a.Slow:
			r.runApp()
		case !a.busy:
			a.busy = true
			r.later(Task{Kind: kernel.Applied}, r.runApp)
		}
		r.env.Delivered(&all[i])
	}
}

// runApp lets the application take all records and checkpoints that wait for it.
func (r *Driver) runApp() {
	a, step := r.App, delivery.Advanced
	for a.busy = false; !a.Failed && step == delivery.Advanced; {
		step = a.Deliverer.DeliverStep()
	}
	if step != delivery.Finished {
		return
	}
	// An application without snapshots or state transfer cannot follow a replica that installs a checkpoint.
	restores := delivery.Outlives(a.app, r.Setup.Cluster.ApplicationVersion)
	if a.Failed = true; !r.byzantine && (!a.jumped || restores) {
		r.env.Fail("the application of %s fails: %s", r.ID, a.Deliverer.Standing().Why)
	}
}
