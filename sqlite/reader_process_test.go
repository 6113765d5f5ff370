package sqlite_test

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"github.com/primebft/prime/client"
)

// writer increments the counter of account 1, at most 200 times per second.
type writer struct {
	begun, acknowledged atomic.Int64
	stop                func()
}

func startWriter(t testing.TB, c *client.Client) *writer {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	w, pace := &writer{stop: func() { cancel(); running.Wait() }}, rate.NewLimiter(200, 1)
	t.Cleanup(w.stop)
	for range 16 {
		running.Go(func() {
			for pace.Wait(ctx) == nil {
				w.begun.Add(1)
				if _, err := c.Submit(ctx, []byte("1")); err == nil {
					w.acknowledged.Add(1)
				} else if ctx.Err() == nil {
					t.Error(err)
				}
			}
		})
	}
	return w
}

func fill(t testing.TB, c *client.Client) {
	_, err := c.Submit(t.Context(), []byte("fill"))
	check(t, err)
}

// A report on data that changes constantly is linearizable and never ordered, also while one replica is down.
func TestReportUnderWrites(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a real cluster")
	}
	_, replicas, c := startCluster(t)
	fill(t, c)
	if r, err := c.Submit(t.Context(), []byte("report")); err != nil || string(r.Value) != "rejected" {
		t.Fatalf("as an update, the report returned %q and the error %v", r.Value, err)
	}
	w := startWriter(t, c)
	for i := range 10 {
		if i == 5 {
			replicas[3].Kill()
		}
		least := w.acknowledged.Load()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		a, err := c.Query(ctx, []byte("report"))
		cancel()
		check(t, err)
		sum, err := strconv.ParseInt(string(a.Value), 10, 64)
		if most := w.begun.Load(); err != nil || a.Ordered || sum < least || sum > most {
			t.Fatalf("got %q, ordered: %t; want an unordered sum from %d to %d", a.Value, a.Ordered, least, most)
		}
	}
}

// BenchmarkPointQuery times a query of one row. It alternates between two clusters, so that both see the same machine.
func BenchmarkPointQuery(b *testing.B) {
	_, _, serial := startCluster(b, serialQueries+"=1")
	_, _, views := startCluster(b)
	clients := map[string]*client.Client{"serial": serial, "views": views}
	measure := func(payload string) func(*testing.B) {
		return func(b *testing.B) {
			took := map[string][]time.Duration{}
			for b.Loop() {
				for name, c := range clients {
					began := time.Now()
					_, err := c.Query(b.Context(), []byte(payload))
					check(b, err)
					took[name] = append(took[name], time.Since(began))
				}
			}
			for name, all := range took {
				slices.Sort(all)
				b.ReportMetric(all[len(all)/2].Seconds()*1000, "ms-p50-"+name)
				b.ReportMetric(all[len(all)*99/100].Seconds()*1000, "ms-p99-"+name)
			}
			b.ReportMetric(0, "ns/op")
		}
	}
	fill(b, serial)
	fill(b, views)
	b.Run("idle", measure("?1"))
	startWriter(b, serial)
	startWriter(b, views)
	b.Run("other row", measure("?2"))
	b.Run("written row", measure("?1"))
}
