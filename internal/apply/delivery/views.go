package delivery

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/database"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/sys/chans"
)

// This file calls an app.Viewer. The application's goroutine opens views between batches, and workers run the queries.
// viewqueue.go decides which query runs on which view.

const (
	leastWorkers, mostWorkers = 2, 8
	maxQueryTime              = time.Minute           // of one query on a view
	viewRetry                 = 10 * time.Millisecond // after app.ErrViewLater
)

// viewer is an application's app.Viewer, with the views and workers of all epochs.
type viewer struct {
	app.Viewer
	offered bool // by OffersViews
	workers int

	busy     atomic.Int32  // running queries
	excused  atomic.Int64  // until then, a query may wait for its view although no worker is busy; by Options.Clock
	open     atomic.Int32  // views; only the application's goroutine adds one
	released chan struct{} // a token after the release of the last view
}

// newViewer returns nil if the application is not an app.Viewer that answers queries.
func newViewer(a *Adapter) *viewer {
	var outer any = a.app
	if db := app.DatabaseOf(a.app); db != nil {
		outer = db
	}
	v, ok := outer.(app.Viewer)
	if !ok || !a.kind.answersQueries() {
		return nil
	}
	return &viewer{Viewer: v, offered: v.OffersViews(outer), released: make(chan struct{}, 1),
		workers: min(max(runtime.GOMAXPROCS(0)/2, leastWorkers), mostWorkers)}
}

// view is an open app.View.
type view struct {
	app.View
	asOf    uint64
	aligned bool               // it is kept for the pinned queries of its ordinal
	cancel  context.CancelFunc // of the query that runs on it; nil while it is free
}

// UsesViews reports whether queries run on views in the running epoch. Any goroutine may call it.
func (a *Applier) UsesViews() bool { return a.epoch.Load().queries.views != nil }

// enableViews prepares an epoch that is about to begin. previous may be nil.
func (a *Applier) enableViews(e, previous *epoch) {
	switch {
	case a.viewer == nil || !feature.Views.In(e.Rules):
	case a.viewer.offered:
		e.queries.views = newViewPool(a.viewer, func(j job) { a.work(e, j) })
	case previous == nil || !feature.Views.In(previous.Rules):
		e.Log.Info("queries run between batches and delay updates, because the application's OffersViews returned " +
			"false; a type that embeds an app.Viewer needs its own OffersViews and View")
	}
}

// offerViews opens the views that waiting queries need. If serial is true, the queries must be answered between
// batches instead. An error is that of the application.
func (a *Applier) offerViews(e *epoch, at viewpoint) (serial bool, err error) {
	qs := e.queries
	aligned, single := qs.demand(at)
	if aligned+single == 0 {
		return false, nil
	}
	if outcome, err := a.adapter.prepareQuery(at.ordinal, e.Version); outcome != Answered {
		qs.unalign(at)
		return true, err
	}
	opened, cause := a.openViews(e, at.ordinal, aligned+single)
	for _, v := range opened[:min(aligned, len(opened))] {
		v.aligned = true
	}
	switch {
	case len(opened) > 0:
		qs.supply(at, opened)
	case errors.Is(cause, app.ErrViewLater):
		qs.postpone()
	case errors.Is(cause, app.ErrNoView):
		qs.unalign(at)
		return true, nil
	case errors.Is(cause, database.ErrPositionLost):
		return false, cause
	default:
		e.logViewError(cause)
		qs.unalign(at)
		for q := qs.next(at.ordinal); q != nil; q = qs.next(at.ordinal) {
			q.Then(Answer{Outcome: NotYet})
		}
	}
	return false, nil
}

var errNilView = errors.New("the application's View returned neither a view nor an error")

// openViews returns at most count views, and the reason if they are fewer.
func (a *Applier) openViews(e *epoch, asOf uint64, count int) (opened []*view, err error) {
	a.watchCall(e)
	defer a.endCall()
	for err == nil && len(opened) < count {
		err = Guarded(func() error {
			v, err := a.viewer.View()
			if err != nil {
				return err
			} else if v == nil {
				return errNilView
			}
			a.viewer.open.Add(1)
			opened = append(opened, &view{View: v, asOf: asOf})
			return nil
		})
	}
	if d, ok := a.adapter.kind.(*durable); ok && len(opened) > 0 {
		if err := Guarded(d.store.Check); err != nil { // the views may lack transactions
			for _, v := range opened {
				a.viewer.release(v)
			}
			return nil, err
		}
	}
	return opened, err
}

// watchCall shows the application as being in Query, so that a hang is noticed. The workers report the durations.
func (a *Applier) watchCall(e *epoch) { a.beginCall(e, "Query").timed = nil }

// release frees a view. A panic changes nothing, because the view is not used again.
func (w *viewer) release(v *view) {
	_ = Guarded(func() error { v.Release(); return nil })
	if w.open.Add(-1) == 0 {
		chans.Wake(w.released)
	}
}

// closeViews cancels the queries on views, and waits until all views are released. It returns false if stop is closed
// first.
func (a *Applier) closeViews(stop <-chan struct{}) bool {
	if a.viewer == nil || a.viewer.open.Load() == 0 {
		return true
	}
	e := a.epoch.Load() // earlier epochs have canceled theirs
	e.queries.revoke()
	a.watchCall(e)
	defer a.endCall()
	for a.viewer.open.Load() > 0 {
		select {
		case <-a.viewer.released:
		case <-stop:
			return false
		}
	}
	return true
}

// work runs a job, and then others for as long as they have a view.
func (a *Applier) work(e *epoch, j job) {
	for more := true; more; {
		answer, err := a.queryView(e, j)
		j.query.Then(answer) // the view's next query may reuse the result's memory
		j, more = e.queries.finish(j, err != nil)
	}
	if next := a.epoch.Load(); next != e {
		chans.Wake(next.queries.wake)
	}
}

// queryView returns the answer to a job's query. After an error, the view must not be used again.
func (a *Applier) queryView(e *epoch, j job) (answer Answer, err error) {
	q, began := j.query, e.Clock.Now()
	answer = Answer{Outcome: Panicked, AsOf: j.view.asOf}
	defect, _ := errors.AsType[*Defect](Guarded(func() error {
		var ok bool
		answer.Result, ok, err = j.view.QueryFrom(j.ctx, q.Caller, bytes.Clone(q.Payload))
		if answer.Outcome = Answered; !ok {
			answer.Outcome, answer.Result = NoQuery, nil
		}
		return nil
	}))
	if e.Timed != nil {
		e.Timed("Query", e.Clock.Now()-began)
	}
	switch standing := a.Standing(); {
	case j.ctx.Err() != nil: // the application may have turned the cancellation into a result or a panic
		if errors.Is(j.ctx.Err(), context.DeadlineExceeded) && !e.logged.timedOut.Swap(true) {
			e.Log.Warn("canceled a query that ran for too long; this is logged once per epoch", "limit", maxQueryTime)
		}
		return Answer{Outcome: NotYet}, j.ctx.Err()
	case err != nil:
		e.logViewError(err)
		return Answer{Outcome: NotYet}, err
	case !standing.Answers():
		return Answer{Outcome: NotYet}, nil
	case defect != nil:
		e.logPanic(defect)
	}
	return answer, nil
}

func (e *epoch) logViewError(err error) {
	if !e.logged.viewFailed.Swap(true) {
		e.Log.Warn("a view of the application's state failed, so this replica did not answer a query; this is logged "+
			"once per epoch", "error", err)
	}
}
