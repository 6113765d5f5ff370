package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway/gatewaytest"
	"github.com/primebft/prime/internal/sim/vtime"
)

// viewCluster has replicas with views whose data changes constantly: only aligned answers are equal.
type viewCluster struct {
	*gatewaytest.Cluster
	mu      sync.Mutex
	periods [4][]time.Duration // of the queries that each replica has received
}

// newViewCluster lets change alter the answer of replica i+1, and return how long that takes.
func newViewCluster(t *testing.T, change func(i int, q query, a *answer) time.Duration) *viewCluster {
	c := &viewCluster{Cluster: readable(t, four(), true, nil)}
	for i, r := range c.Replicas {
		r.OnQuery = func(q query, a answer, say func(answer)) {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.periods[i] = append(c.periods[i], q.Period)
			a.Views = true
			if q.Period == 0 {
				unequal(i, q, &a)
			}
			timer := time.AfterFunc(change(i, q, &a), func() { say(a) })
			t.Cleanup(func() { timer.Stop() })
		}
	}
	return c
}

// query checks that a query is answered without an update, and returns its duration.
func (c *viewCluster) query(t *testing.T) time.Duration {
	t.Helper()
	alice := dial(t, configOf(c.Cluster, "alice"))
	all(t, alice)
	began := time.Now()
	a, err := alice.Query(t.Context(), []byte("q"))
	if err != nil || string(a.Value) != "ok:q" || a.Ordered || c.Executed() != 0 {
		t.Fatalf("got %+v and the error %v, after %d updates", a, err, c.Executed())
	}
	return time.Since(began)
}

func (c *viewCluster) wantPeriods(t *testing.T, i int, want ...time.Duration) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.periods[i], want) {
		t.Errorf("replica %d got queries with the periods %v, want %v", i+1, c.periods[i], want)
	}
}

// A slow query runs twice, although Config.Retry expires a hundred times, and whatever one replica does.
func TestSlowQueryIsAligned(t *testing.T) {
	const cost = 5 * time.Second
	for name, first := range map[string]func(query, *answer) time.Duration{
		"correct": func(query, *answer) time.Duration { return cost },
		"silent":  func(query, *answer) time.Duration { return time.Hour },
		"false answers without the flag": func(_ query, a *answer) time.Duration {
			a.Result, a.Views = []byte("false"), false
			return 0
		},
		"busy": func(_ query, a *answer) time.Duration {
			bare(a, clientwire.Busy)
			return 0
		},
	} {
		vtime.Run(t, name, func(t *testing.T) {
			c := newViewCluster(t, func(i int, q query, a *answer) time.Duration {
				if i == 0 {
					return first(q, a)
				}
				return cost
			})
			if took := c.query(t); took > 2*cost+time.Second {
				t.Errorf("the query took %v", took)
			}
			c.wantPeriods(t, 3, 0, time.Second)
		})
	}
}

// A replica that still runs the first round gets the aligned one with the others. Here its answer is needed.
func TestAlignedRoundIncludesLateReplica(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newViewCluster(t, func(i int, q query, a *answer) time.Duration {
			if i < 2 {
				unequal(i, q, a)
			}
			if i == 3 && q.Period == 0 {
				return time.Hour
			}
			return 400 * time.Millisecond
		})
		c.query(t)
		c.wantPeriods(t, 3, 0, clientwire.ShortestPeriod)
	})
}

// Unequal results double the period, and Busy does not. A silent replica gets only two copies.
func TestPeriodGrows(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const ms = time.Millisecond
		var rounds [4]int
		c := newViewCluster(t, func(i int, q query, a *answer) time.Duration {
			rounds[i]++
			switch {
			case i == 0:
				return time.Hour
			case rounds[i] == 3:
				bare(a, clientwire.Busy)
			case rounds[i] < 10:
				unequal(i, q, a)
			}
			return 40 * ms
		})
		c.query(t)
		c.wantPeriods(t, 0, 0, 125*ms)
		c.wantPeriods(t, 1, 0, 125*ms, 250*ms, 250*ms, 500*ms, 1000*ms, 2000*ms, 4000*ms, 4000*ms, 4000*ms)
	})
}

// A cheap query does not wait for a period if one of its first rounds succeeds.
func TestCheapQueryIsRepeatedFirst(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var rounds [4]int
		c := newViewCluster(t, func(i int, _ query, a *answer) time.Duration {
			rounds[i]++
			if rounds[i] == 5 {
				a.Result = []byte("ok:q")
			}
			return time.Millisecond
		})
		c.query(t)
		c.wantPeriods(t, 1, 0, 0, 0, 0, 0)
	})
}

// One replica can neither cause nor prevent the ordering of a query whose answers never match.
func TestOrderingNeedsCorrectReplicaWithoutViews(t *testing.T) {
	for without, want := range []error{client.ErrAnswersDiffer, client.ErrAnswersDiffer, nil, nil, nil} {
		vtime.Run(t, fmt.Sprint(without, " without views"), func(t *testing.T) {
			c := newViewCluster(t, func(i int, q query, a *answer) time.Duration {
				unequal(i, q, a)
				a.Views = i >= without
				return 100 * time.Millisecond
			})
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			a, err := dial(t, configOf(c.Cluster, "alice")).Query(ctx, []byte("q"))
			if !errors.Is(err, want) || a.Ordered != (want == nil) || a.Ordered != (c.Executed() == 1) {
				t.Errorf("got %+v and the error %v after %d updates, want the error %v", a, err, c.Executed(), want)
			}
		})
	}
}

// A Byzantine replica repeats a correct result as of ordinal 0: f+1 results are equal, but one of them is too old.
func TestStaleEchoDoesNotPreventAlignment(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c := newViewCluster(t, func(i int, q query, a *answer) time.Duration {
			a.Marked, a.Mark, a.AsOf, a.Status = true, 5, 5, clientwire.Answered
			if q.Period != 0 {
				a.Result = []byte("ok:q")
			}
			if i == 0 {
				a.AsOf, a.Result = 0, []byte("1") // as replica 2 answers an unaligned query
			}
			return 50 * time.Millisecond
		})
		alice := dial(t, configOf(c.Cluster, "alice"))
		all(t, alice)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if a, err := alice.Query(ctx, []byte("q")); err != nil || string(a.Value) != "ok:q" {
			t.Fatalf("got %+v and the error %v", a, err)
		}
		c.wantPeriods(t, 3, 0, 0, clientwire.ShortestPeriod)
	})
}
