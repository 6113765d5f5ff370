package admission

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/proto/wire"
)

// fakeReplica returns the measurements that a test has set.
type fakeReplica struct {
	view  uint64
	pace  Pace
	share int
	bound Bound
}

func (r *fakeReplica) View() uint64                { return r.view }
func (r *fakeReplica) Pace() Pace                  { return r.pace }
func (r *fakeReplica) FairShare(time.Duration) int { return r.share }
func (r *fakeReplica) Bound(RoundTrips) Bound      { return r.bound }

// assuredQueue has a target of 1 s, a bound of 3 s, and an assured load of 1,000 updates or 1 MB per second.
func assuredQueue(pace Pace) (*Queue, *fakeReplica) {
	q, r := New(time.Second), &fakeReplica{pace: pace, bound: testBound}
	q.Connect(r, testAssured)
	return q, r
}

// admitAll admits as many updates of a size as possible, and returns how many are then in flight.
func admitAll(q *Queue, size int) int {
	batch := wire.Batch{{Payload: make([]byte, size)}}
	for q.TrySubmit(batch, func(wire.Batch) Verdict { return Accepted }) == Accepted {
	}
	return q.inFlight.updates
}

func TestAssuredLoadIgnoresTheWindow(t *testing.T) {
	for name, x := range map[string]struct {
		stall, backlog, perUpdate time.Duration
		views                     uint64
		size, want                int
	}{
		"prompt ordering":      {stall: 10 * ms, want: 64},
		"at the bound":         {stall: 3000 * ms, want: 3000},
		"beyond the bound":     {stall: 3001 * ms, want: 64},
		"view change":          {stall: 5000 * ms, views: 1, want: 5000},
		"beyond a view change": {stall: 5001 * ms, views: 1, want: 64},
		"large updates":        {stall: 1000 * ms, size: 1936, want: 500},
		"short backlog":        {stall: 2000 * ms, backlog: 500 * ms, want: 1500},
		"long backlog":         {stall: 2000 * ms, backlog: 501 * ms, want: 64},
		"costly updates":       {stall: 2000 * ms, perUpdate: 10 * ms, want: 200},
	} {
		synctest.Test(t, func(t *testing.T) {
			q, replica := assuredQueue(Pace{x.backlog, x.perUpdate})
			replica.view = 7
			admitAll(q, x.size)
			<-time.After(x.stall)
			replica.view += x.views
			if got := admitAll(q, x.size); got != x.want {
				t.Errorf("%s: %d updates are in flight, want %d", name, got, x.want)
			}
		})
	}
}

func TestSuspensionEnds(t *testing.T) {
	for overloaded, want := range map[int]int{0: 3, 10: 13, 100: 30} { // seconds
		synctest.Test(t, func(t *testing.T) {
			q, _ := assuredQueue(Pace{})
			admitAll(q, 0)
			<-time.After(4 * time.Second)
			admitAll(q, 0)
			for second := 1; second <= want; second++ {
				q.Finish(math.MaxUint64, Speed{})
				admitAll(q, 0)
				<-time.After(time.Second)
				if second <= overloaded {
					q.controller.overload.observeWait(time.Now(), longWait)
				}
				if got := admitAll(q, 0); (got == 1000) != (second == want) {
					t.Errorf("overload of %d s: %d updates are in flight after %d s", overloaded, got, second)
				}
			}
		})
	}
}

func TestWindowReturnsAfterAnOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		previous, q := New(time.Second), New(time.Second)
		admitAll(previous, 100)
		<-time.After(8 * time.Second)
		previous.Finish(math.MaxUint64, Speed{})
		q.Inherit(previous)
		for range 10 {
			if got := admitAll(q, 100); got != 8 {
				t.Fatalf("%d updates are in flight during the overload, want 8", got)
			}
			<-time.After(time.Second)
		}
		<-time.After(overAfter - time.Second)
		if s := q.Status(); (load{s.Window, s.WindowBytes}) != initialWindow {
			t.Errorf("after the overload: %+v", s)
		}
	})
}
