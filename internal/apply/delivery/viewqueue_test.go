package delivery

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"
)

// repeat asks again after each response, as a client does, until the test ends. It counts the results.
func (v *viewing) repeat(key byte, cost time.Duration, results *atomic.Int32) {
	done := make(chan Outcome, 1)
	q := Query{Key: [32]byte{key}, From: 1, Payload: []byte(cost.String()), Then: func(a Answer) { done <- a.Outcome }}
	go func() {
		for {
			v.Query(q)
			if <-done == Answered {
				results.Add(1)
			}
			select {
			case <-time.After(10 * time.Millisecond):
			case <-v.t.Context().Done():
				return
			}
		}
	}()
}

// TestBusyKeysStarveNoOther: some keys always have a waiting query, and a round of them outlasts workerPatience.
func TestBusyKeysStarveNoOther(t *testing.T) {
	for keys, cost := range map[int]time.Duration{2: 50 * time.Second, 4: 20 * time.Second, 16: 5 * time.Second} {
		t.Run(fmt.Sprint(keys, " keys of ", cost), func(t *testing.T) {
			testViews(t, 2, func(v *viewing) {
				heavy := make([]atomic.Int32, keys)
				for range 3 {
					for key := range keys {
						v.repeat(byte(key), cost, &heavy[key])
					}
					pass(3 * time.Second)
				}
				pass(time.Minute)
				var cheap atomic.Int32
				v.repeat(100, time.Millisecond, &cheap)
				for i := range 10 {
					pass(cost + time.Second)
					if cheap.Swap(0) == 0 {
						v.t.Errorf("in interval %d, a worker became free, but the cheap query got no result", i)
					}
				}
				for key := range heavy {
					heavy[key].Store(0)
				}
				pass(3 * time.Minute)
				for key := range heavy {
					if heavy[key].Load() == 0 {
						v.t.Errorf("key %d got no result in three minutes", key)
					}
				}
			})
		})
	}
}

// TestRunningQueriesCountFirst: a query is charged only at its end, so a new key would otherwise take all free workers.
func TestRunningQueriesCountFirst(t *testing.T) {
	testViews(t, 3, func(v *viewing) {
		v.ask(1, 0, 1, "1s")
		v.ask(1, 0, 1, "2s")
		v.ask(2, 0, 1, "20s")
		v.ask(3, 0, 1, "20s")
		v.ask(3, 0, 1, "20s")
		known := v.ask(1, 0, 1, "0s")
		pass(2 * time.Second)
		v.want(known, "answered 1@1 after 2s")
	})
}

func TestWorkerUsageDecaysAndIsLimited(t *testing.T) {
	t.Parallel()
	var u workerUsage
	heavy := [32]byte{2: 1}
	u.charge(heavy, 0, 40*time.Second)
	now := 2*usageHalfLife + time.Second
	for i := range usageKeys + 1 {
		u.charge([32]byte{byte(i), byte(i >> 8)}, now-time.Duration(1+i), now)
	}
	if len(u.byKey) != usageKeys || u.byKey[heavy] != 10*time.Second {
		t.Errorf("%d keys are remembered, and 40 s have become %v after two half-lives", len(u.byKey), u.byKey[heavy])
	}
	for i, want := range []time.Duration{0, 0, 3} {
		if got := u.byKey[[32]byte{byte(i)}]; got != want {
			t.Errorf("key %d has used %v, want %v", i, got, want)
		}
	}
}

// TestOverloadedKeyGetsTimelyAnswers: 15 queries per second arrive, and the key's worker can run 10.
func TestOverloadedKeyGetsTimelyAnswers(t *testing.T) {
	for _, period := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint("period ", period), func(t *testing.T) {
			testViews(t, 2, func(v *viewing) {
				const seconds, deadline = 60, 3 * time.Second
				var answered, late atomic.Int32
				for range seconds * 15 {
					began := time.Now()
					v.Query(Query{From: 1, Period: period, Payload: []byte("100ms"), Then: func(a Answer) {
						if time.Since(began) > deadline {
							late.Add(1)
						} else if a.Outcome == Answered {
							answered.Add(1)
						}
					}})
					pass(time.Second / 15)
				}
				pass(workerPatience)
				if answered.Load() < seconds*10 || late.Load() > 0 {
					v.t.Errorf("%d queries were answered within %v, and %d ended later", answered.Load(), deadline, late.Load())
				}
			})
		})
	}
}

func TestPatienceForWorker(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		v.ask(1, 0, 1, "50s")
		var ordinary, aligned []*asked
		for range patientQueries + 1 {
			ordinary, aligned = append(ordinary, v.ask(1, 0, 1, "0s")), append(aligned, v.ask(1, time.Second, 2, "0s"))
		}
		pass(900 * time.Millisecond)
		v.order(1000)
		pass(40 * time.Second)
		v.want(ordinary[patientQueries-1], "not yet @0 after 30s")
		v.want(ordinary[patientQueries], "not yet @0 after 1s")
		v.want(aligned[patientQueries-1], "not yet @0 after 31s")
		v.want(aligned[patientQueries], "not yet @0 after 2s")
	})
}

// TestKeepsPlaceDecidesOnViews: neither workerPatience nor the query's position overrides it.
func TestKeepsPlaceDecidesOnViews(t *testing.T) {
	testViews(t, 2, func(v *viewing) {
		v.ask(0, 0, 1, "50s")
		began := time.Now()
		var ended [patientQueries + 2]atomic.Int64
		stays := func(i int) time.Duration { return time.Duration(5+8*i) * time.Second }
		for i := range ended {
			v.Query(Query{From: 1, Payload: []byte("0s"), KeepsPlace: func() bool { return time.Since(began) < stays(i) },
				Then: func(Answer) { ended[i].Store(int64(time.Since(began))) }})
		}
		pass(time.Minute)
		for i := range ended {
			if got := time.Duration(ended[i].Load()); got != stays(i) {
				v.t.Errorf("query %d ended after %v, want %v", i, got, stays(i))
			}
		}
	})
}
