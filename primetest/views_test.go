package primetest_test

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

const reportTime = 5 * time.Second

// viewedCounter counts updates. The query "report" returns the count after reportTime.
type viewedCounter struct {
	commit    time.Duration // for each batch
	byzantine bool          // its views answer at once, with the count 0
	count     int
	reports   atomic.Int32
}

func (a *viewedCounter) Deliver(batch []app.Record) [][]byte {
	vtime.Elapse(a.commit)
	return app.Func(func(r app.Record) []byte {
		if answer, ok := a.Query(r.Payload); ok {
			return answer
		}
		a.count++
		return fmt.Append(nil, a.count)
	}).Deliver(batch)
}

func (a *viewedCounter) Query(payload []byte) ([]byte, bool) {
	answer, ok, _ := counterView{a, a.count}.QueryFrom(context.Background(), [32]byte{}, payload)
	return answer, ok
}

func (a *viewedCounter) OffersViews(outer any) bool { return outer == a }
func (a *viewedCounter) View() (app.View, error)    { return counterView{a, a.count}, nil }

type counterView struct {
	of    *viewedCounter
	count int
}

func (counterView) Release() {}

func (v counterView) QueryFrom(ctx context.Context, _ [32]byte, payload []byte) ([]byte, bool, error) {
	if string(payload) != "report" || v.of.byzantine {
		return []byte("0"), string(payload) == "report", nil
	}
	v.of.reports.Add(1)
	select {
	case <-time.After(reportTime):
	case <-ctx.Done():
	}
	return fmt.Append(nil, v.count), true, ctx.Err()
}

// viewedCluster has replicas of unequal speeds, so that their states differ under writes.
func viewedCluster(t *testing.T, byzantine int) *primetest.Cluster[*viewedCounter] {
	return primetest.New(t, func(id int, _ string) (*viewedCounter, error) {
		return &viewedCounter{commit: time.Duration(id*id) * 3 * time.Millisecond, byzantine: id == byzantine}, nil
	})
}

// medianDuring submits 200 updates per second while a function runs, and returns their median latency. acknowledged is
// the highest count among their results.
func medianDuring(t *testing.T, conn *client.Client, acknowledged *atomic.Int64, run func()) time.Duration {
	var mu sync.Mutex
	var latencies []time.Duration
	var all sync.WaitGroup
	var done atomic.Bool
	all.Go(func() { run(); done.Store(true) })
	for ; !done.Load(); vtime.Elapse(5 * time.Millisecond) {
		all.Go(func() {
			began := time.Now()
			r, err := conn.Submit(t.Context(), []byte("pay"))
			count, _ := strconv.ParseInt(string(r.Value), 10, 64)
			if err != nil {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			latencies = append(latencies, time.Since(began))
			acknowledged.Store(max(acknowledged.Load(), count))
		})
	}
	all.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)/2]
}

// A query of 5 s beside 200 updates per second adds less than a tenth to their median, and gets a recent answer.
//
//make:test-long
func TestSlowQueryBesideUpdates(t *testing.T) {
	for name, byzantine := range map[string]int{"correct": 0, "byzantine": 1} {
		t.Run(name, func(t *testing.T) {
			vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
				c := viewedCluster(t, byzantine)
				conn := c.Client()
				var acknowledged atomic.Int64
				alone := medianDuring(t, conn, &acknowledged, func() { vtime.Elapse(2 * time.Second) })
				beside := medianDuring(t, conn, &acknowledged, func() {
					vtime.Elapse(time.Second / 4)
					least, began := acknowledged.Load(), time.Now()
					a, err := conn.Query(t.Context(), []byte("report"))
					count, _ := strconv.ParseInt(string(a.Value), 10, 64)
					if err != nil || a.Ordered || count < least || count > acknowledged.Load() {
						t.Errorf("the answer is %q (ordered: %v), error %v; want at least %d", a.Value, a.Ordered, err, least)
					}
					t.Log("the query took", time.Since(began))
				})
				t.Logf("the median of updates is %v alone, and %v beside the query", alone, beside)
				if beside > alone*11/10 {
					t.Error("the query has delayed the updates")
				}
				for _, id := range c.IDs() {
					if runs := c.App(id).reports.Load(); runs > 2 {
						t.Errorf("r%d executed the query %d times, want at most once in each of two rounds", id, runs)
					}
				}
			})
		})
	}
}

// Without writes, a query on views runs once, and creates no ordinal. Replica.Query uses views too.
func TestSlowQueryOnIdleViews(t *testing.T) {
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := viewedCluster(t, 0)
		conn := c.Client()
		paid, err := conn.Submit(t.Context(), []byte("pay"))
		if err != nil {
			t.Fatal(err)
		}
		a, err := conn.Query(t.Context(), []byte("report"))
		if err != nil || string(a.Value) != "1" || c.App(1).reports.Load() != 1 {
			t.Fatalf("the answer is %q after %d runs, error %v", a.Value, c.App(1).reports.Load(), err)
		}
		var local sync.WaitGroup
		defer local.Wait()
		for _, id := range c.IDs() {
			local.Go(func() {
				if a, err := c.Replica(id).Query(t.Context(), []byte("report")); err != nil || string(a.Value) != "1" {
					t.Errorf("r%d answered %q, error %v", id, a.Value, err)
				}
			})
		}
		vtime.Elapse(time.Second)
		began := time.Now()
		next, err := conn.Submit(t.Context(), []byte("pay"))
		if took := time.Since(began); err != nil || took > time.Second || next.Ordinal != paid.Ordinal+1 {
			t.Errorf("the next update has the ordinal %d after %d, and took %v; error %v", next.Ordinal, paid.Ordinal, took,
				err)
		}
	})
}
