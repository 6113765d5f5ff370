package admission

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// roundPerCPU is how many entries leave the queue together, for each CPU that verifies them.
	roundPerCPU = 16
	// sweepInterval is how often waiting entries are asked whether they still wait, and the verdict Later is retried.
	sweepInterval = 50 * time.Millisecond
	// laneLifetime is for how many targets a lane is remembered. A refused client first tries all other replicas.
	laneLifetime = 10
)

// Run submits entries as the window allows, until stop is closed. It then refuses the rest.
func (q *Queue) Run(stop <-chan struct{}) {
	timer := time.NewTimer(sweepInterval)
	defer timer.Stop()
	var round []*Entry
	for {
		select {
		case <-q.wake:
		case <-timer.C:
		case <-stop:
			q.Close()
			return
		}
		q.turn.Lock()
		q.refuse(q.sweep(), TooLate)
		var late []*Entry
		round, late = q.nextRound(round[:0])
		q.refuse(late, TooLate)
		signed := checkAll(round)
		if q.submitAll(round) {
			timer.Reset(sweepInterval)
		}
		q.turn.Unlock()
		if clear(round); signed {
			runtime.Gosched() // like the workers of sign.Pool, so that urgent messages do not wait for a preemption
		}
	}
}

func (q *Queue) refuse(entries []*Entry, why Reason) {
	for _, e := range entries {
		q.reportWait(e)
		e.Caller.Refuse(e.Batch, why)
	}
}

func (q *Queue) reportWait(e *Entry) {
	if q.Waited != nil {
		q.Waited(e.Batch, time.Since(e.since))
	}
}

// remove takes the chosen entries out of the queue. The caller holds mu.
func (q *Queue) remove(chosen func(*Entry) bool) (removed []*Entry) {
	leaves := func(e *Entry) bool {
		is := chosen(e)
		if is {
			q.unreserve(e)
			removed = append(removed, e)
		}
		return is
	}
	q.ready = slices.DeleteFunc(q.ready, leaves)
	q.fair.remove(leaves)
	return removed
}

// sweep removes the entries whose callers do not wait any longer, if that is due.
func (q *Queue) sweep() []*Entry {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, remembered := time.Now(), laneLifetime*q.controller.target(&q.measured)
	if now.Sub(q.swept) < sweepInterval {
		return nil
	}
	q.swept = now
	q.fair.forget(now.Add(-remembered))
	q.wanted = q.fair.held()
	q.observeSweep(now)
	return q.remove(func(e *Entry) bool {
		waited := now.Sub(e.since)
		if waited < sweepInterval || e.Caller.Waits(waited) {
			return false
		}
		if !e.Local { // a local caller does not retry
			e.lane.refused = e.load
		}
		q.refused += uint64(e.load.updates)
		return true
	})
}

// nextRound appends the entries whose turn it is. An entry that would miss its deadline gives its place to another, or
// a long queue would admit only updates whose callers are about to give up.
func (q *Queue) nextRound(round []*Entry) (_, late []*Entry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, most, taken := time.Now(), roundPerCPU*runtime.GOMAXPROCS(0), load{}
	if slices.ContainsFunc(q.ready, func(e *Entry) bool { return e.check == passed }) {
		most = 0 // the replica accepts nothing at present
	}
	round, q.ready = append(round, q.ready...), nil
	finished := now.Add(q.controller.expectedLatency(&q.measured))
	for len(round) < most && len(q.fair.turns) > 0 && q.open(taken, now) {
		l := q.fair.turns[0]
		e := l.entries[0]
		if len(l.entries) > 1 && now.Sub(e.since) >= sweepInterval && !e.Deadline.IsZero() &&
			e.Deadline.Before(finished) {
			l.entries[0], l.entries, late = nil, l.entries[1:], append(late, e) // the lane keeps its turn
			q.refused += uint64(e.load.updates)
			continue
		}
		round, taken = append(round, q.fair.pop()), taken.plus(e.load)
	}
	for len(round) < most && len(q.fair.turns) > 0 && q.fits(taken, load{}, now) {
		e := q.fair.popOverdue()
		if e == nil {
			break
		}
		round, taken = append(round, e), taken.plus(e.load)
	}
	return round, late
}

// checkAll checks the entries of a round, and reports whether any was signed.
func checkAll(round []*Entry) bool {
	signed := 0
	for _, e := range round {
		if e.Signed {
			signed++
		}
	}
	if signed <= 1 {
		for _, e := range round {
			e.checkOnce()
		}
		return signed > 0
	}
	var taken atomic.Int64
	work := func() {
		for i := int(taken.Add(1)) - 1; i < len(round); i = int(taken.Add(1)) - 1 {
			round[i].checkOnce()
		}
	}
	var others sync.WaitGroup
	for range min(signed, runtime.GOMAXPROCS(0)) - 1 {
		others.Go(work)
	}
	work()
	others.Wait()
	return true
}

func (e *Entry) checkOnce() {
	if e.check == unchecked {
		if e.check = failed; e.Caller.Check(e.Batch) {
			e.check = passed
		}
	}
}

// submitAll submits the entries that have passed their check, and reports whether any entry still waits.
func (q *Queue) submitAll(round []*Entry) bool {
	var later []*Entry
	for _, e := range round {
		if e.check == passed {
			q.reportWait(e)
		}
		behind := slices.ContainsFunc(later, func(o *Entry) bool { return o.lane == e.lane })
		if e.check == passed && (behind || q.submit(e, e.Caller.Submit) == Later) {
			later = append(later, e)
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, e := range round {
		if e.check == failed {
			q.unreserve(e)
		}
	}
	if len(later) > 0 {
		q.ready = append(later, q.ready...)
	} else if q.due(time.Now()) {
		q.signal()
	}
	q.reportDrained()
	return !q.empty()
}

// Withdraw refuses the chosen entries as Closing. When it returns, none of their callers is called any more.
func (q *Queue) Withdraw(chosen func(*Entry) bool) {
	q.turn.Lock()
	defer q.turn.Unlock()
	q.mu.Lock()
	removed := q.remove(chosen)
	q.mu.Unlock()
	q.refuse(removed, Closing)
}
