package delivery

import "time"

// Between two batches, queries get a turn of a quarter of the last batch's time, within these limits. A turn answers at
// least one query, and at most turnQueries for each turnTime of its length.
const (
	turnQueries = 256
	turnTime    = time.Millisecond
	maxTurnTime = 250 * time.Millisecond
)

// laggingDivisor shortens the turns of an application that is behind.
const laggingDivisor = 5

// QueryOverload returns for how long queries have been giving way to other queries; 0 if they do not. Any goroutine
// may call it.
func (d *Deliverer) QueryOverload() time.Duration {
	qs := d.queries
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.clock.Now()-qs.lastMiss >= queryCalm {
		return 0
	}
	return qs.lastMiss - qs.firstMiss
}

// Query has the application answer a query once it has come to its ordinal, which is not before the epoch that runs. It
// does not wait, and any goroutine may call it.
func (d *Deliverer) Query(q Query) {
	switch standing := d.Standing(); {
	case !d.adapter.kind.answersQueries():
		q.Then(Answer{Outcome: NoQuerier})
	case !standing.Answers(): // the client needs this replica's mark all the more
		q.Then(Answer{Outcome: NotYet})
	default:
		if q.Patient {
			q.approaches = d.o.Records.approaches
		}
		d.queries.add(q)
	}
}

// approaches reports whether an ordinal is in the backlog of an application that follows the stream.
func (r *Records) approaches(ordinal uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backlog.state == Following && r.backlog.taken < ordinal && ordinal <= r.last
}

// settled is the ordinal as of which the application's state is; false if it does not follow the stream, or has to go
// on from another state. Only the goroutine that calls the application may ask, between two turns.
func (r *Records) settled() (ordinal uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	b := &r.backlog
	return b.taken, b.state == Following && b.next == nil && !b.again && !b.early && r.readable()
}

// answer gives queries their turn, and reports whether it has answered any. An error is that of an application that has
// failed.
func (d *Deliverer) answer() (answered bool, err error) {
	length := d.queries.lastBatch / 4
	if d.queries.lastBatch = 0; !d.queries.any() {
		return false, nil
	}
	asOf, ok := d.o.Records.settled()
	if !ok || d.adapter.kind.condition() != current {
		return false, nil
	}
	if length > turnTime && d.BusyFor() > queryPatience { // beside saturated peers, a replica never makes up for a turn
		length /= laggingDivisor
	}
	length = min(max(length, turnTime), maxTurnTime)
	d.beginCall("Query")
	defer d.call.Store(nil)
	began := d.o.Clock.Now()
	for i := range turnQueries * int(length/turnTime) {
		q := d.queries.next(asOf)
		if q == nil {
			return i > 0, nil
		}
		a, defect, err := d.adapter.Query(q.Payload, asOf, d.o.Version)
		if defect != nil && !d.panicked {
			d.panicked = true
			d.o.Log.Error("the application panicked in a query, which is left unanswered; this is logged once per epoch",
				"error", defect.What, "stack", string(defect.Stack))
		}
		if q.Then(a); err != nil || d.o.Clock.Now()-began >= length {
			return true, err
		}
	}
	return true, nil
}
