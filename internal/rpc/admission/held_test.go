package admission

import (
	"testing"
	"testing/synctest"
	"time"
)

// fillWindow admits entries until the window is full, and returns how many.
func fillWindow(q *Queue) (count int) {
	q.sweep()
	for round, _ := q.nextRound(nil); len(round) > 0; round, _ = q.nextRound(nil) {
		for _, e := range round {
			q.inFlight = q.inFlight.plus(e.load)
		}
		count += len(round)
	}
	return count
}

// Some keys are refused. While they are away, another key fills the window of 64 updates. Then they return.
func TestHeldPlaces(t *testing.T) {
	for name, c := range map[string]struct {
		keys, updates int
		away          time.Duration
		held          int
	}{
		"one for each light key": {3, 2, 0, 3},
		"none for a heavy key":   {1, 20, 0, 0},
		"a third of the window":  {100, 1, 0, 21},
		"none after ten targets": {3, 1, 11 * time.Second, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := New(time.Second)
			q.reserved = reserve
			arrive := func() {
				for key := range c.keys {
					fill(q, byte(1+key), c.updates, 0)
				}
			}
			arrive()
			q.remove(func(*Entry) bool { return true })
			<-time.After(c.away)
			fill(q, 0, 100, 0)
			others := fillWindow(q)
			arrive()
			if returned := fillWindow(q); others != 64-c.held || returned != c.held {
				t.Errorf("%s: admitted %d and then %d updates, want %d held places", name, others, returned, c.held)
			}
		})
	}
}
