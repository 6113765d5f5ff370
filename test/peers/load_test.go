package main

import (
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/internal/lab/bench/stall"
)

// slowReplica takes 100 ms for each update, and for each of them 2 ordinals and 3 messages.
type slowReplica struct {
	busy    [10]atomic.Bool // by slot
	updates atomic.Uint64
	shared  atomic.Bool // a slot had two updates in flight
}

func (*slowReplica) takes() bool { return true }

func (r *slowReplica) work() work {
	return work{Ordinals: 2 * r.updates.Load(), Messages: 3 * r.updates.Load()}
}

func (r *slowReplica) submit(slot int, _ []byte) error {
	if r.busy[slot].Swap(true) {
		r.shared.Store(true)
	}
	<-time.After(100 * time.Millisecond)
	r.updates.Add(1)
	r.busy[slot].Store(false)
	return nil
}

// TestOpenLoop runs ten clients that together complete at most 100 updates/s. Beyond that rate, the latency must
// include the wait for a client, and the output must say that the rate was not reached.
func TestOpenLoop(t *testing.T) {
	for rate, behind := range map[float64]bool{30: false, 200: true} {
		synctest.Test(t, func(t *testing.T) {
			const duration = time.Minute
			engine, from := new(slowReplica), stall.Now()+int64(10*time.Second)
			l := load{Slots: len(engine.busy), Bytes: minPayload, Rate: rate, From: from, To: from + int64(duration)}
			d, err := l.run(1, engine)
			if err != nil || engine.shared.Load() {
				t.Fatalf("%v; a client had two updates in flight: %v", err, engine.shared.Load())
			}
			r := newRun(part{}, []done{d}, duration, 0)
			near := func(got, want float64) bool { return math.Abs(got/want-1) < 0.2 }
			if !near(r.Scheduled, rate) || !near(r.PerS, min(rate, 100)) || r.Late != 0 {
				t.Errorf("%v/s: %+v", rate, r)
			}
			if strings.Contains(r.progress(), "rate not reached") != behind || (r.Latency.P50 > 10000) != behind {
				t.Errorf("%v/s: %s", rate, r.progress())
			}
			if !near(r.Work.PerOrdinal, 0.5) || !near(r.Work.Messages, 3) {
				t.Errorf("%v/s: %+v; want 0.5 updates per ordinal, and 3 messages", rate, r.Work)
			}
		})
	}
}

// TestLateGenerator checks that the output reports a generator that missed its schedule.
func TestLateGenerator(t *testing.T) {
	for late, want := range map[int]string{1: "", 3: "generator late in 1 of 1"} {
		d := done{Weighted: 100, Schedule: schedule{Weighted: 100, Count: 100, Late: late}}
		if got := notes([]run{newRun(part{}, []done{d}, time.Second, 0)}); got != want {
			t.Errorf("%d late arrivals of 100: %q; want %q", late, got, want)
		}
	}
}
