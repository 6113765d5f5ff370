package client

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/sim/vtime"
)

// The timer of one update also covers the next ones, so a client with one update at a time rarely wakes its goroutine.
func TestSequentialUpdatesShareATimer(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := unconnected(t, 8)
		wakeups := 0
		begin := func(seq uint64) *Pending {
			p := &Pending{seq: seq}
			p.done.init()
			c.add(p)
			if len(c.queue.due) > 0 {
				<-c.queue.due
				wakeups++
				c.review(time.Now())
			}
			return p
		}
		for seq := range uint64(100) {
			p := begin(seq + 1)
			vtime.Elapse(time.Millisecond)
			c.end(p, Result{}, nil)
		}
		if wakeups != 1 {
			t.Errorf("100 updates caused %d wakeups, want 1", wakeups)
		}
		c.review(time.Now()) // nothing is pending, so the timer stops
		if begin(101); wakeups != 2 {
			t.Error("an update did not restart the timer")
		}
	})
}
