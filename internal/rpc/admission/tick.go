package admission

import "time"

// Every request costs each replica rounds of votes, which take CPU time from an application on the same machine. While
// the application has a backlog, ordering an update earlier does not bring its result earlier. Entries then leave at
// wall-clock multiples of a tick, so that the requests of all replicas share ordinals. If the clocks differ, only that
// saving is lost.
const (
	longestTick  = 240 * time.Millisecond // less than longWait
	shortestTick = longestTick / 16
	// tickAllowance is the part of the target that is set aside for that wait.
	tickAllowance = longestTick * 2 / 3
)

// SetSlack reports for how long admission can pause before the application would run out of work.
func (q *Queue) SetSlack(slack time.Duration) {
	if before := q.slack.Swap(int64(slack)); before > 0 && slack <= 0 {
		q.signal()
	}
}

// untilTick returns the wait for the longest tick that has a multiple within the slack.
func untilTick(now time.Time, slack time.Duration) time.Duration {
	for tick := longestTick; tick >= shortestTick && slack >= shortestTick; tick /= 2 {
		if wait := tick - time.Duration(uint64(now.UnixNano())%uint64(tick)); wait <= slack {
			return wait
		}
	}
	return 0
}

// pause returns how long the entries that could be admitted still wait for a tick.
func (q *Queue) pause() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	switch {
	case !q.due(now), q.floor.updates > 0: // an origin that ignores its window would overtake waiting entries
		q.tick = time.Time{}
	case q.tick.IsZero() || q.slack.Load() <= 0: // the application may have been faster than estimated
		q.tick = now.Add(untilTick(now, time.Duration(q.slack.Load())))
	}
	return max(0, q.tick.Sub(now))
}

// due reports whether an entry can be admitted.
func (q *Queue) due(now time.Time) bool {
	return len(q.ready) > 0 || len(q.fair.turns) > 0 && q.open(load{}, now)
}
