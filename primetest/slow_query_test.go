package primetest_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/api"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// reportCluster counts updates. The query "report" returns the count and takes the given time, as a scan of a table
// does. runs counts the reports of each replica, whether they arrive as queries or as updates.
func reportCluster(t *testing.T, cost time.Duration) (c *primetest.Cluster[*app.Map], runs *[5]atomic.Int32) {
	runs = new([5]atomic.Int32)
	return primetest.New(t, func(id int, _ string) (*app.Map, error) {
		return app.NewMap(func(state map[string]string, _ app.Record) []byte {
			state["count"] += "."
			return nil
		}, func(state map[string]string, payload []byte) ([]byte, bool) {
			if string(payload) != "report" {
				return nil, false
			}
			runs[id].Add(1)
			vtime.Elapse(cost)
			return fmt.Append(nil, len(state["count"])), true
		}), nil
	}), runs
}

func mostRuns(runs *[5]atomic.Int32) int32 {
	return max(runs[1].Load(), runs[2].Load(), runs[3].Load(), runs[4].Load())
}

// One call of Query costs a replica one execution, even if that takes longer than Config.Retry.
//
//make:test-long
//make:test-virtual 1s
func TestSlowQueryIsExecutedOnce(t *testing.T) {
	for _, cost := range []time.Duration{time.Second, 2 * time.Second, 2500 * time.Millisecond, 5 * time.Second} {
		t.Run(cost.String(), func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
				c, runs := reportCluster(t, cost)
				conn := c.Client()
				if _, err := conn.Submit(t.Context(), []byte("pay")); err != nil {
					t.Fatal(err)
				}
				c.WaitConverged()
				if _, err := conn.Query(t.Context(), []byte("report")); err != nil {
					t.Fatal(err)
				}
				if _, err := conn.Submit(t.Context(), []byte("pay")); err != nil {
					t.Fatal(err)
				}
				vtime.Elapse(time.Minute)
				if most := mostRuns(runs); most > 1 {
					t.Errorf("a replica executed one query %d times", most)
				}
			})
		})
	}
}

// A panic in Query is reported as a failure. If the payload is submitted to a Map, the panic is its result.
func TestPanicInQueryIsNotReportedAsNoQuery(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := primetest.New(t, func(int, string) (*app.Map, error) {
			return app.NewMap(func(map[string]string, app.Record) []byte { return nil },
				func(state map[string]string, payload []byte) ([]byte, bool) {
					month := string(payload)[len("statement "):] // lacks a check of the length
					return []byte(state[month]), true
				}), nil
		})
		conn := c.Client()
		if _, err := conn.Query(t.Context(), []byte("statement 2026-01")); err != nil {
			t.Fatal(err)
		}
		_, err := conn.Query(t.Context(), []byte("statement"))
		if !errors.Is(err, api.ErrQueryFailed) || errors.Is(err, api.ErrNoQuery) {
			t.Errorf("the query panicked at every replica, and its caller is told: %v", err)
		}
		if r, err := conn.Submit(t.Context(), []byte("statement")); err != nil || string(r.Value) != app.QueryFailed {
			t.Errorf("as an update, the query returned %q, error %v", r.Value, err)
		}
		c.WaitConverged()
	})
}
