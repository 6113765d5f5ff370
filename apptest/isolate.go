package apptest

import (
	"fmt"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/sys/chans"
)

const (
	tick         = 20 * time.Millisecond // the watchdog counts ticks, so that a suspended process is no hang
	stallTicks   = 5                     // after these, a call is assumed to wait for the release of a snapshot
	patientTicks = 100                   // limit on pausing, and on closing an instance that has failed
)

// The activities of a session that get special treatment.
const (
	creating   = "creating the application"
	delivering = "Deliver"
	querying   = "Query"
	pausing    = "pause"
	cleaning   = "cleanup"
	preparing  = "setup"
)

// monitor connects a session to its watchdog. It is created outside the bubble, so both may use its channels.
type monitor struct {
	activity  atomic.Pointer[activity]
	abandoned atomic.Bool
	stalled   chan struct{} // receives while one call has lasted for stallTicks
	result    chan *trace
	finished  chan struct{} // closed when the instances are closed, too
}

// activity is the call that a session is making.
type activity struct {
	name    string
	records int // records that have been delivered when the call returns
}

// startOver aborts a check whose application cannot run in a bubble, or keeps its clock from advancing. The check then
// starts again without the experiments that need that.
type startOver struct{}

// isolate runs a session on its own goroutine, in a new bubble unless it uses the real clock. A session that hangs is
// abandoned.
func (c *checker) isolate(s *session) *trace {
	s.monitor = &monitor{stalled: make(chan struct{}), result: make(chan *trace, 1), finished: make(chan struct{})}
	s.begin(preparing)
	broken := make(chan any, 1)
	if s.realClock {
		go s.main()
	} else {
		go bubble(s.main, broken)
	}
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	var last *activity
	for ticks := 0; ; ticks++ {
		var problem any
		select {
		case <-s.finished:
			return <-s.result
		case problem = <-broken:
		case <-ticker.C:
		}
		if now := s.activity.Load(); now != last {
			last, ticks = now, 0
		}
		if ticks >= stallTicks {
			chans.Wake(s.stalled)
		}
		limit := int(c.options.Timeout / tick)
		if last.name == pausing || last.name == cleaning {
			limit = patientTicks
		}
		if problem != nil || ticks > limit {
			return c.abandon(s, last, problem)
		}
	}
}

// abandon returns the trace of a session that does not end, or whose bubble does not.
func (c *checker) abandon(s *session, last *activity, problem any) *trace {
	select {
	case <-s.finished: // only goroutines of the application remain
		return <-s.result
	default:
	}
	c.abandoned++
	s.abandoned.Store(true)
	switch {
	case last.name == cleaning:
		c.closeHangs = true
		return <-s.result
	case s.realClock:
		return &trace{fault: &finding{cause: Hang, at: point{records: last.records},
			what: fmt.Sprintf("%s did not return within %v", last.name, c.options.Timeout)}}
	case problem != nil:
		c.realClock = fmt.Sprint("the application cannot run in a synctest bubble: ", problem)
	case last.name == pausing:
		c.noPauses = true
	default:
		c.realClock = last.name + " does not return in a synctest bubble"
	}
	panic(startOver{})
}

// bubble runs f in a synctest bubble, and reports a deadlock, also one of goroutines that f leaves behind.
func bubble(f func(), broken chan<- any) {
	defer func() {
		if p := recover(); p != nil {
			broken <- p
		}
	}()
	// Run has no test, and an abandoned bubble may outlive that of Check. f has its own goroutine, so the T stays unused.
	synctest.Test(new(testing.T), func(*testing.T) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			f()
		}()
		<-done
	})
}

// realTime reads the machine's clock, also in a bubble.
func realTime() time.Duration {
	var now syscall.Timeval
	_ = syscall.Gettimeofday(&now) // fails only for a bad address
	return time.Duration(now.Nano())
}

// pause advances the bubble's clock. That takes no real time, unless a ticker of the application has to fire all along.
// The steps therefore double, and once several in a row were slow, this pause ends and later ones are shorter.
func (s *session) pause(d time.Duration) {
	s.begin(pausing)
	if s.trace.longestPause > 0 {
		d = min(d, s.trace.longestPause)
	}
	slow := 0
	for done, step := time.Duration(0), time.Millisecond; done < d; done, step = done+step, 2*step {
		began := realTime()
		time.Sleep(min(step, d-done))
		if slow++; realTime()-began < 2*time.Millisecond {
			slow = 0
		}
		if slow == 4 {
			s.trace.longestPause = max(done/16, time.Millisecond)
			break
		}
	}
	synctest.Wait()
}
