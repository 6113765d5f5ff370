package verified

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

const (
	// measureEvery is the resolution with which leases are measured in real time.
	measureEvery = 200 * time.Millisecond
	// leadToMeasure is how far ordered time must be ahead for that. A smaller lead prolongs no lease by more.
	leadToMeasure = 250 * time.Millisecond
	// expiriesAtOnce is the number of leases in one request.
	expiriesAtOnce = 1000
)

// stopwatch measures one period of a lease on the monotonic clock. It starts when the frontend has seen the grant or
// renewal, so it never runs ahead of the client.
type stopwatch struct {
	timer   store.LeaseTimer
	elapsed time.Duration
	counted time.Time // the end of elapsed
}

func (w stopwatch) ttl() time.Duration { return time.Duration(w.timer.TTL) * time.Second }

// at is the elapsed time if ordering is known to work now. Like a step of ordered time, a stall takes at most half of
// the TTL, because the client could not renew meanwhile.
func (w stopwatch) at(now time.Time) time.Duration {
	return w.elapsed + min(now.Sub(w.counted), w.ttl()/2)
}

// stopwatches measure the leases that were granted or renewed while ordered time was ahead of the frontend's clock.
// Ordered time then advances at half speed (docs/adr/0059-wrong-clocks.md), so their deadlines come late.
type stopwatches struct {
	mu      sync.Mutex
	view    *store.View
	ordered int64
	byID    map[int64]stopwatch
}

// observation is the state of the copy at one moment. ordered must have been read before timers.
type observation struct {
	now     time.Time
	view    *store.View
	ordered int64
	ahead   bool
	timers  []store.LeaseTimer
}

// observe returns the leases whose TTL has passed, and whether an update is needed to show that ordering works.
func (s *stopwatches) observe(o observation) (due []store.LeaseTimer, update bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := map[int64]stopwatch{}
	for _, timer := range o.timers {
		w := s.byID[timer.ID]
		switch same := w.timer == timer && o.view == s.view; {
		case !same && !o.ahead:
			continue
		case !same:
			w = stopwatch{timer: timer, counted: o.now}
		case o.ordered != s.ordered:
			w.elapsed, w.counted = w.at(o.now), o.now
		}
		next[timer.ID] = w
		if w.elapsed >= w.ttl() && timer.Began(o.ordered) {
			due = append(due, timer)
		} else if w.at(o.now) >= w.ttl() || o.now.Sub(w.counted) >= w.ttl()/3 {
			update = true
		}
	}
	s.view, s.ordered, s.byID = o.view, o.ordered, next
	return due, update
}

func (s *stopwatches) running() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byID) > 0
}

// Remaining is the real time until a lease expires, unless it is renewed.
func (s *Store) Remaining(l store.Lease) time.Duration {
	left := l.Deadline.Sub(s.Now())
	s.stopwatches.mu.Lock()
	defer s.stopwatches.mu.Unlock()
	if w, ok := s.stopwatches.byID[l.ID]; ok && w.timer.Deadline == l.Deadline.UnixMilli() {
		left = min(left, w.ttl()-w.at(time.Now()))
	}
	return left
}

// measureLeases ends leases after their real duration while ordered time is ahead. It needs store version 1.
func (s *Store) measureLeases() {
	ahead := func() bool { return s.Now().Sub(s.clock.wall()) > leadToMeasure }
	for wait := look; s.pause(s.life, wait); {
		_, leases := s.View().NextDeadline()
		if wait = look; ahead() || s.stopwatches.running() {
			wait = measureEvery
		}
		// The time of catching up or draining does not count: clients cannot renew here meanwhile.
		if wait == look || !leases && !s.stopwatches.running() || !s.Serving(s.life) ||
			s.store.CurrentVersion() == 0 {
			continue
		}
		o := observation{ordered: s.store.Time(), view: s.View(), ahead: ahead()}
		o.timers = o.view.LeaseTimers()
		o.now = time.Now()
		due, update := s.stopwatches.observe(o)
		if len(due) > 0 {
			s.expire(due)
		} else if update {
			s.sender.tick(s.life)
			wait = measureEvery / 4
		}
	}
}

// expire orders the end of leases. Those that remain after a failure are due again at the next observation.
func (s *Store) expire(due []store.LeaseTimer) {
	ctx, cancel := context.WithTimeout(s.life, s.Stretch(tickPatience))
	defer cancel()
	for batch := range slices.Chunk(due, expiriesAtOnce) {
		if _, err := s.execute(ctx, store.Expire(batch), forLeases); err != nil {
			return
		}
	}
}
