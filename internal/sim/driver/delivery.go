package driver

import (
	"log/slog"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/recovery"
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
	Applier   *delivery.Applier
	leases    map[uint64]int // of the checkpoints, by ordinal
	History   *history.File  // of a durable replica whose application has no snapshots
	clock     delivery.ManualClock
	executed  []effect.Delivery // that the applier has not taken yet
	Slow      bool              // it takes its records in a task of its own, and so several ordinals at once
	NoReplies bool              // no client asks for results, so Replies does not store them
	task      appTask
	jumped    bool // the stream has skipped records
	Failed    bool // the application is not called any more

	Trust     recovery.Trust // as the previous process has left it
	TrustFile *recovery.File // nil: verdicts end with the process
	// Spool is nil unless the scenario has long transfers. The application must then be Slow. Its calls and those of the
	// spool may take virtual time, by running the scenario's events.
	Spool  Spool
	Blocks int // of a checkpoint, after its head; each is an attempt to fetch
}

// appTask is the state of the task in which an application makes its calls.
type appTask uint8

const (
	idle appTask = iota
	scheduled
	running
)

func NewApplication(a app.Application, q config.Queues) *Application {
	return &Application{app: a, queues: q, Replies: reply.New(q.ReplyBytes), leases: map[uint64]int{}}
}

// calendarClock takes the time of day from the replica's machine.
type calendarClock struct {
	delivery.Clock
	r *Driver
}

func (c calendarClock) UnixNano() int64 { return c.r.env.Calendar() }

// Attach connects the replica to a new application, or to the one that its process ran in the previous epoch.
func (r *Driver) Attach(a *Application) {
	if r.App = a; a.Records == nil {
		a.Records = delivery.NewRecords(int(r.ID), r.Setup.Cluster.Epoch, a.queues.WatchBytes, a.queues.DeliverBytes)
		a.Applier = delivery.NewApplier(a.app, a.Records)
	}
}

// enter begins the epoch for the application, once the start of the log is known.
func (r *Driver) enter() {
	a, c, from := r.App, &r.Setup.Cluster, r.Settings.Began
	if log := r.Settings.Log; log != nil {
		from = max(from, log.Start.Ordinal)
	}
	if !a.Applier.Entered() {
		r.startTrust(from)
	}
	if a.Spool != nil {
		r.long.stop = make(chan struct{})
	}
	if a.task == scheduled { // by the previous epoch's driver
		a.task = idle
	}
	o := delivery.Options{
		Self: r.ID, Epoch: kernel.FirstEpoch, Running: c.Epoch, Version: c.ApplicationVersion, Rules: c.Rules,
		Later: c.Epoch > kernel.FirstEpoch, Replies: a.Replies, Checkpoints: r, RulesSince: c.RulesSince,
		Cluster: c.ID, Group: group.MustNew(c.F, c.K), Log: slog.New(slog.DiscardHandler), History: a.History,
		Owner: owner{r: r, a: a}, Clock: calendarClock{&a.clock, r}, From: from, Stop: r.long.stop,
	}
	if err := a.Applier.Enter(o); err != nil {
		r.env.Fail("the application of %s cannot enter epoch %d: %v", r.ID, c.Epoch, err)
	}
}

// owner implements delivery.Owner.
type owner struct {
	delivery.NopOwner
	r *Driver
	a *Application
}

func (o owner) Asks([32]byte) bool { return !o.a.NoReplies }
func (o owner) Replaying() bool    { return o.r.replaying }

func (o owner) Take([]effect.Delivery) (all []effect.Delivery) {
	all, o.a.executed = o.a.executed, nil
	return all
}

func (o owner) RequestTransfer() {
	o.r.later(Task{Kind: kernel.Requested}, func() { o.r.Give(core.Input{Transfer: true}) })
}

func (o owner) FailStorage(err error) {
	o.r.env.Fail("the stream of %s cannot continue: %v", o.r.ID, err)
}

func (o owner) FailApplication(err error) {
	o.r.env.Fail("the application of %s has a defect: %v", o.r.ID, err)
}

// deliver records executed ordinals. Unless the application is slow, it takes them one at a time, so that the checkers
// see its state after each.
func (r *Driver) deliver(all []effect.Delivery) {
	a := r.App
	for i := range all {
		r.keeper.Executed(r.Host, &all[i])
		a.executed = all[i : i+1]
		for a.Applier.RecordStep() == delivery.Advanced {
		}
		if a.Slow {
			r.scheduleApp()
		} else {
			r.runApp()
		}
		r.env.Delivered(&all[i])
	}
}

func (r *Driver) scheduleApp() {
	if r.App.task == idle {
		r.App.task = scheduled
		r.later(Task{Kind: kernel.Applied}, r.runApp)
	}
}

func (r *Driver) wakeAwaitingApp() {
	if p := r.App.Applier.Plan(); p.Phase == recovery.Installing {
		r.scheduleApp()
	}
}

// KeepHistory gives the application a history if it needs one. previous is that of the process before, or nil.
func (a *Application) KeepHistory(version int, previous *Application) (err error) {
	if previous != nil && previous.History != nil {
		a.History, err = previous.History.AfterPowerLoss()
	} else if !delivery.Outlives(a.app, version) {
		a.History = history.InMemory(0)
	}
	return err
}

// runApp lets the application take all records and checkpoints that wait for it.
func (r *Driver) runApp() {
	a, step := r.App, delivery.Advanced
	a.task = running
	for !a.Failed && !r.Ended && step == delivery.Advanced {
		step = a.Applier.Step()
	}
	a.task = idle
	if p := a.Applier.Plan(); p.Phase == recovery.Needing && !p.Streams && !r.byzantine && !a.Slow {
		r.env.Fail("the application of %s has lost its position in the stream", r.ID)
	}
	if step != delivery.Finished {
		return
	}
	// An application without snapshots or state transfer cannot follow a replica that installs a checkpoint.
	restores := delivery.Outlives(a.app, r.Setup.Cluster.ApplicationVersion)
	if a.Failed = true; !r.byzantine && (!a.jumped || restores) {
		r.env.Fail("the application of %s fails: %s", r.ID, a.Applier.Standing().Why)
	}
}
