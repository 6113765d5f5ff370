package admission

import "time"

// drainSamples is how many results must arrive during a drain before Cluster.PerUpdate describes the waiting updates.
// That estimate ignores a single slow call.
const drainSamples = 2

// drain is the state of Queue.Drain.
type drain struct {
	done    chan struct{} // nil unless entries wait
	samples int
}

// Drain refuses new entries, and waiting ones that are not Local. The channel is closed when the rest has left the
// queue, unless Close is called first. The window still applies, because the peers must execute all that is admitted.
func (q *Queue) Drain() <-chan struct{} {
	q.refuseNew()
	q.Withdraw(func(e *Entry) bool { return !e.Local })
	q.turn.Lock()
	defer q.turn.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.drain.done == nil {
		q.drain.done = make(chan struct{})
	}
	done := q.drain.done
	q.reportDrained()
	return done
}

// reportDrained ends a drain if no entry waits. The caller holds turn and mu.
func (q *Queue) reportDrained() {
	if q.drain.done != nil && q.empty() {
		close(q.drain.done)
		q.drain = drain{}
	}
}

// hastenDrain exempts all entries from the window once they are little work for the application. With slow rounds, the
// window could not grow in time. The load on links and disks ends with this replica. The caller holds mu.
func (q *Queue) hastenDrain() {
	if q.drain.samples++; q.drain.samples < drainSamples {
		return
	}
	work := time.Duration(q.waiting()+q.inFlight.updates) * q.window.cluster.PerUpdate
	if work <= min(2*q.window.target(), maxTarget/2) {
		q.promote(func(*Entry) bool { return true })
	}
}

// Close refuses all entries, now and later. It reports whether any was waiting.
func (q *Queue) Close() (refused bool) {
	q.refuseNew()
	q.Withdraw(func(*Entry) bool {
		refused = true
		return true
	})
	return refused
}

func (q *Queue) refuseNew() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}
