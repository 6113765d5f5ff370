package verified

import (
	"context"
	"time"
)

const (
	// look is how often a frontend checks whether ordered time has to be advanced.
	look = 500 * time.Millisecond
	// overdue is how long after a lease's deadline it does that: ordered time is a little behind the clocks.
	overdue = 150 * time.Millisecond
)

// StopServing declares that the frontend accepts no more clients, so that it no longer expires their leases. Requests
// still work.
func (s *Store) StopServing() { s.draining.Store(true) }

// Serving reports whether a client could renew a lease here now: the frontend is not draining, and has caught up with
// the cluster. It takes a barrier, and waits for a few seconds at most.
func (s *Store) Serving(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, s.Stretch(tickPatience))
	defer cancel()
	return !s.draining.Load() && s.Barrier(ctx) == nil && !s.draining.Load()
}

// keepTime advances ordered time with calls of tick while there are leases. Replicas cannot: they do not write. It does
// so as seldom as the leases allow, because each update keeps idle replicas awake for a second.
//
// It does nothing while the frontend is not serving. If no frontend is, the store sees one long step of time
// afterwards, and extends the leases.
func (s *Store) keepTime(serving func(context.Context) bool, tick func(context.Context)) {
	timer := time.NewTimer(look)
	defer timer.Stop()
	for warned := false; ; {
		select {
		case <-timer.C:
		case <-s.life.Done():
			return
		}
		warned = s.logClock(warned)
		v, wait := s.View(), look
		if deadline, some := v.NextDeadline(); some {
			// The last fifth of a step is for the way, and for ordered time being behind.
			due := v.LongestStep()/5*4 - time.Since(*s.sender.fresh.Load())
			ends := deadline.Sub(s.Now()) + overdue
			switch {
			case min(due, ends) > 0:
				wait = min(look, due, ends)
			case serving(s.life):
				s.running.Go(func() { tick(s.life) })
				wait = min(look, max(overdue, -ends/4)) // ever more seldom: this clock may be ahead
			}
		}
		timer.Reset(wait)
	}
}
