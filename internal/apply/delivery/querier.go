package delivery

import (
	"bytes"
	"errors"
	"time"

	"github.com/primebft/prime/app"
)

// What queries get between two batches: one at least, and then the records have their turn.
const (
	turnQueries = 256
	turnTime    = time.Millisecond
)

// askable is a process of its own, which answers queries or not as it says when it attaches.
type askable interface {
	// Mute reports whether a process is attached that answers no queries. Any goroutine may call it.
	Mute() bool
	// Ask is app.Querier's Query. asked is false if no process has the state after the last Deliver, and answers.
	Ask(payload []byte) (result []byte, ok, asked bool)
}

// Query has the application answer a query once it has come to its ordinal, which is not before the epoch that runs. It
// does not wait, and any goroutine may call it.
func (d *Deliverer) Query(q Query) {
	switch standing := d.Standing(); {
	case mute(d.o.App):
		q.Then(Answer{Outcome: NoQuerier})
	case !standing.Answers(): // the client needs this replica's mark all the more
		q.Then(Answer{Outcome: NotYet})
	default:
		d.queries.add(q)
	}
}

// mute reports whether the application is known to answer no queries.
func mute(application app.Application) bool {
	if a, ok := application.(askable); ok {
		return a.Mute()
	}
	_, answers := application.(app.Querier)
	return !answers
}

// settled is the ordinal as of which the application's state is; false if it does not follow the stream, or has to go
// on from another state. Only the goroutine that calls the application may ask, between two turns.
func (r *Records) settled() (ordinal uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	return b.taken, b.state == Following && b.next == nil && !b.again && !b.early
}

// answer gives queries their turn, and reports whether it has answered any. An error is that of an application that has
// failed.
func (d *Deliverer) answer() (answered bool, err error) {
	if !d.queries.any() {
		return false, nil
	}
	asOf, ok := d.o.Records.settled()
	if !ok || d.calls.lost() || d.db.Ahead() {
		return false, nil
	}
	began := d.o.Clock.Now()
	for i := range turnQueries {
		q := d.queries.next(asOf)
		if q == nil {
			return i > 0, nil
		}
		if err := Guarded(func() error { return d.prepare(asOf) }); err != nil {
			q.Then(Answer{Outcome: NotYet})
			return true, err
		}
		q.Then(d.ask(q.Payload, asOf))
		if d.o.Clock.Now()-began >= turnTime {
			break
		}
	}
	return true, nil
}

// prepare tells the application what it would be told before the next record: the answer to a query has to be the
// result of an update that came next.
func (d *Deliverer) prepare(asOf uint64) error {
	if t, ok := d.calls.(*transferring); ok {
		t.begin()
	}
	return d.versions.act(d.o.App, d.o.Version, asOf+1)
}

// ask is one call of the application's Query.
func (d *Deliverer) ask(payload []byte, asOf uint64) Answer {
	a, defect := ask(d.o.App, payload, asOf)
	if defect != nil && !d.panicked {
		d.panicked = true
		d.o.Log.Error("the application panicked in a query, which is left unanswered; this is logged once per epoch",
			"error", defect.What, "stack", string(defect.Stack))
	}
	return a
}

// ask calls an application that is not mute. The defect is nil unless it panicked.
func ask(application app.Application, payload []byte, asOf uint64) (Answer, *Defect) {
	var result []byte
	ok, asked := false, true
	defect, _ := errors.AsType[*Defect](Guarded(func() error {
		if a, is := application.(askable); is {
			result, ok, asked = a.Ask(payload)
		} else {
			result, ok = application.(app.Querier).Query(bytes.Clone(payload)) // the caller may use it again
		}
		return nil
	}))
	switch {
	case !asked:
		return Answer{Outcome: NotYet}, defect
	case !ok:
		return Answer{Outcome: NoQuery, AsOf: asOf}, defect
	}
	return Answer{Outcome: Answered, AsOf: asOf, Result: result}, defect
}
