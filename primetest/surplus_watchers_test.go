package primetest_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// A replica holds 2 MiB of queries for a key. Beyond that it refuses those that wait for the highest ordinal, so that
// watchers cannot displace an ordinary query. The client must not hold that query back for them either.
func TestExcessWatchersDoNotStopOtherQueries(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	const payload = 15 << 10                   // 128 such queries fit; about 2,000 of a few bytes would
	for _, watchers := range []int{120, 135} { // the first is the control
		t.Run(fmt.Sprint(watchers), func(t *testing.T) {
			network := vtime.NewNetwork()
			network.Latency = 500 * time.Microsecond
			vtime.TestOn(t, network, func(t *testing.T) {
				c := primetest.New(t, newMirror)
				conn := dialAs(t, c.Config(), c.ClientKey())
				last, err := conn.Submit(t.Context(), nil)
				if err != nil {
					t.Fatal(err)
				}
				ctx, stop := context.WithTimeout(t.Context(), time.Hour)
				var watching sync.WaitGroup
				defer watching.Wait()
				defer stop()
				for range watchers {
					watching.Go(func() { _, _ = conn.QueryAfter(ctx, last.Ordinal, make([]byte, payload)) })
					<-time.After(3 * time.Millisecond)
				}
				<-time.After(3 * time.Second)
				began := time.Now()
				_, err = conn.Query(t.Context(), nil)
				if took := time.Since(began); err != nil || took > time.Second {
					t.Errorf("in an idle cluster, a query took %v: %v", took.Round(time.Millisecond), err)
				} else {
					t.Log("a query took", took)
				}
			})
		})
	}
}

// TestSurplusWaitersDoNotBlockReads gives one client more calls of QueryAfter than a key may have, as a server does
// that holds one for each of its users. The surplus may wait or be refused. But the idle cluster must still answer the
// client's ordinary queries, and the traffic must not grow faster than the number of calls.
//
//make:test-slow
func TestSurplusWaitersDoNotBlockReads(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	network := vtime.NewNetwork()
	vtime.TestOn(t, network, func(t *testing.T) {
		c := primetest.New(t, func(int, string) (*app.Map, error) {
			return app.NewMap(func(map[string]string, app.Record) []byte { return nil },
				func(_ map[string]string, payload []byte) ([]byte, bool) { return nil, string(payload) == "get" }), nil
		})
		client := c.Client()
		traffic := map[int]int64{}
		for _, waiters := range []int{1900, 2400} {
			last, err := client.Submit(t.Context(), []byte("put"))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), 25*time.Second)
			var calls sync.WaitGroup
			for range waiters {
				calls.Go(func() { _, _ = client.QueryAfter(ctx, last.Ordinal, []byte("get")) })
			}
			vtime.Elapse(2 * time.Second)
			before := network.BytesSent()
			vtime.Elapse(2 * time.Second)
			traffic[waiters] = (network.BytesSent() - before) / 2
			short, stop := context.WithTimeout(t.Context(), 5*time.Second)
			began := time.Now()
			_, err = client.Query(short, []byte("get"))
			outcome := fmt.Sprintf("%d waiters: %d KiB/s; a query took %v, and returned the error %v", waiters,
				traffic[waiters]>>10, time.Since(began), err)
			if err != nil || time.Since(began) > time.Second {
				t.Error(outcome)
			} else {
				t.Log(outcome)
			}
			stop()
			cancel()
			calls.Wait()
			vtime.Elapse(3 * time.Second)
		}
		if traffic[2400] > 2*traffic[1900] {
			t.Errorf("26 %% more waiters cause %.1f times the traffic", float64(traffic[2400])/float64(traffic[1900]))
		}
	})
}

// The watchers that replicas have no space for learn of a change as promptly as the others.
func TestSurplusWatchersSeeTheNextOrdinal(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := primetest.New(t, newMirror)
		conn, writer := dialAs(t, c.Config(), c.ClientKey()), c.Client()
		last, err := conn.Submit(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		var watching sync.WaitGroup
		for range 40 { // 33 fit
			watching.Go(func() {
				if _, err := conn.QueryAfter(t.Context(), last.Ordinal, make([]byte, 60<<10)); err != nil {
					t.Error(err)
				}
			})
		}
		vtime.Elapse(1200 * time.Millisecond)
		began := time.Now()
		if _, err := writer.Submit(t.Context(), nil); err != nil {
			t.Error(err)
		}
		if watching.Wait(); time.Since(began) > 200*time.Millisecond {
			t.Errorf("the last watcher returned after %v", time.Since(began))
		}
	})
}
