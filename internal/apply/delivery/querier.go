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
func (a *Applier) QueryOverload() time.Duration {
	qs := a.epoch.Load().queries
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.clock.Now()-qs.lastMiss >= queryCalm {
		return 0
	}
	return qs.lastMiss - qs.firstMiss
}

// Query has the application answer a query once it has come to its ordinal, which is not before the epoch that runs. It
// does not wait, and any goroutine may call it.
func (a *Applier) Query(q Query) {
	switch standing := a.Standing(); {
	case !a.adapter.kind.answersQueries():
		q.Then(Answer{Outcome: NoQuerier})
	case !standing.Answers(): // the client needs this replica's mark all the more
		q.Then(Answer{Outcome: NotYet})
	default:
		if q.Patient {
			q.approaches = a.records.approaches
		}
		a.epoch.Load().queries.add(q)
	}
}

// approaches reports whether an ordinal is in the backlog of an application that follows the stream.
func (r *Records) approaches(ordinal uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.backlog.follows() && r.backlog.taken.ordinal < ordinal && ordinal <= r.last
}

// answer gives queries their turn with the state as of an ordinal, and reports whether it has answered any. An error is
// that of the application.
func (a *Applier) answer(e *epoch, asOf uint64) (answered bool, err error) {
	length := e.queries.lastBatch / 4
	e.queries.lastBatch = 0
	if length > turnTime && a.BusyFor() > queryPatience { // beside saturated peers, a replica never makes up for a turn
		length /= laggingDivisor
	}
	length = min(max(length, turnTime), maxTurnTime)
	defer a.endCall()
	began := e.Clock.Now()
	p, _ := a.adapter.kind.(*process)
	for left := turnQueries * int(length/turnTime); left > 0; answered = true {
		q := e.queries.next(asOf)
		if q == nil {
			break
		}
		a.beginCall(e, "Query")
		count := 1
		if p != nil {
			count, err = p.answerSeveral(e, q, asOf, left, began+length)
		} else {
			err = a.answerOne(e, q, asOf)
		}
		if left -= count; err != nil || e.Clock.Now()-began >= length {
			return true, err
		}
	}
	return answered, nil
}

func (a *Applier) answerOne(e *epoch, q *waiting, asOf uint64) error {
	answer, defect, err := a.adapter.Query(q.Caller, q.Payload, asOf, e.Version)
	if defect != nil {
		e.logPanic(defect)
	}
	q.Then(answer)
	return err
}

func (e *epoch) logPanic(defect *Defect) {
	if !e.logged.panicked.Swap(true) {
		e.Log.Error("the application panicked in a query, whose caller gets an error; this is logged once per epoch",
			"error", defect.What, "stack", string(defect.Stack))
	}
}

// answerSeveral sends a query and those that are next in turn to the process, at most limit, in one round trip. The
// process begins none but the first after the turn's end. It returns how many queries have ended.
func (p *process) answerSeveral(e *epoch, first *waiting, asOf uint64, limit int, end time.Duration) (int, error) {
	if outcome, err := p.prepareQuery(asOf, e.Version); outcome != Answered {
		first.Then(Answer{Outcome: outcome})
		return 1, err
	}
	group, payloads := []*waiting{first}, [][]byte{first.Payload}
	for range min(limit, p.socket.QueryRoom()) - 1 {
		q := e.queries.next(asOf)
		if q == nil {
			break
		}
		group, payloads = append(group, q), append(payloads, q.Payload)
	}
	results := p.socket.AskSeveral(payloads, end-e.Clock.Now())
	if len(results) == 0 { // any of them may have ended the process
		for _, q := range group {
			q.Then(Answer{Outcome: NotYet})
		}
		return len(group), nil
	}
	e.queries.putBack(group[len(results):])
	for i, result := range results {
		group[i].Then(p.answerOf(result, asOf))
	}
	return len(results), nil
}
