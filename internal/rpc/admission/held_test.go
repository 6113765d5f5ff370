package admission

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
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

// Some keys are refused. Before they return, another key fills the window of 64 updates.
func TestHeldPlaces(t *testing.T) {
	for name, c := range map[string]struct {
		keys, updates int
		pause         time.Duration
		held          int
	}{
		"one for each light key": {3, 2, 0, 3},
		"none for a heavy key":   {1, 100, 0, 0},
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
			<-time.After(5 * time.Second)
			q.sweep()
			<-time.After(sweepInterval + c.pause)
			fill(q, 0, 100, 0)
			others := fillWindow(q)
			arrive()
			if returned := fillWindow(q); others != 64-c.held || returned != c.held {
				t.Errorf("%s: admitted %d and then %d updates, want %d held places", name, others, returned, c.held)
			}
		})
	}
}

func TestKeyThatTheReserveServesHoldsNoPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(time.Second)
		q.inFlight, q.reserved = initialWindow, reserve
		fill(q, 1, 1, 0)
		<-time.After(5 * time.Second)
		q.sweep()
		before := q.fair.held()
		q.reserved = load{}
		fill(q, 1, 1, 0)
		if after := q.fair.held(); before.updates != 1 || after.updates != 0 {
			t.Errorf("%d places were held, and then %d; want 1 and 0", before.updates, after.updates)
		}
	})
}

// The refused keys never return, and other origins keep the latency near the target.
func TestUnusedPlacesDoNotShrinkTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := New(time.Second)
		q.wanted = load{1000, 0}
		for round := range 12 {
			admitted := 0
			for q.TrySubmit(wire.Batch{{}}, func(wire.Batch) Verdict { return Accepted }) == Accepted {
				admitted++
			}
			if admitted < 40 {
				t.Fatalf("round %d admitted %d updates, want about two thirds of 64", round, admitted)
			}
			<-time.After([]time.Duration{1050, 900, 900}[round%3] * ms)
			q.Finish(q.accepted-20, Speed{})
			q.Finish(q.accepted, Speed{})
		}
	})
}
