package admission

// Drain refuses new entries, and waiting ones that are not Local. The channel is closed when the rest has left the
// queue, unless Close is called first. The window still applies, because the peers must execute all that is admitted.
func (q *Queue) Drain() <-chan struct{} {
	q.refuseNew()
	q.Withdraw(func(e *Entry) bool { return !e.Local })
	q.turn.Lock()
	defer q.turn.Unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.drained == nil {
		q.drained = make(chan struct{})
	}
	done := q.drained
	q.reportDrained()
	return done
}

// reportDrained ends a drain if no entry waits. The caller holds turn and mu.
func (q *Queue) reportDrained() {
	if q.drained != nil && q.empty() {
		close(q.drained)
		q.drained = nil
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
