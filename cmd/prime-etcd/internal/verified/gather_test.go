package verified

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// Two updates are in flight. One ends, and some of its callers return.
func TestWritesGatherWhileAnUpdateIsInFlight(t *testing.T) {
	for name, c := range map[string]struct {
		way                    way
		each, returning, bytes int
		otherEnds, wait        time.Duration
	}{
		"half of the callers":   {ordinary, 50, 50, 1, time.Hour, 0},
		"fewer":                 {ordinary, 50, 49, 1, time.Hour, maxGather},
		"the other update ends": {ordinary, 50, 1, 1, time.Millisecond, time.Millisecond},
		"a full update":         {ordinary, 50, 1, 64 << 10, time.Hour, 0},
		"two callers":           {ordinary, 1, 1, 1, time.Hour, 0},
		"leases":                {forLeases, 50, 1, 1, time.Hour, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &sender{calls: map[uint64]*call{}}
			d.most.Store(64 << 10)
			q := &d.queues[1]
			if c.way == forLeases {
				q = &d.queues[0]
			}
			q.news = make(chan struct{}, 1)
			send := func(requests, bytes int) (taken []*call) {
				for range requests {
					d.enqueue(&call{Item: store.Item{Request: make(store.Request, bytes)}, way: c.way})
				}
				for len(taken) == 0 {
					<-q.news
					taken = d.take(q)
				}
				return taken
			}
			first, second, begun := send(c.each, 1), send(c.each, 1), time.Now()
			d.release(q, len(first))
			time.AfterFunc(c.otherEnds, func() { d.release(q, len(second)) })
			next := send(c.returning, c.bytes)
			if waited := time.Since(begun); len(next) != c.returning || waited != c.wait {
				t.Errorf("%s: %d requests after %v, want %d after %v", name, len(next), waited, c.returning, c.wait)
			}
		})
	}
}

// A client dies while its renewal is queued behind updates that cannot be ordered.
func TestAbandonedRenewalIsNotSentAfterAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &sender{calls: map[uint64]*call{}}
		d.most.Store(64 << 10)
		renewal := &call{way: forLeases}
		d.enqueue(renewal)
		renewal.gone.Store(true)
		<-time.After(time.Second)
		if len(d.take(&d.queues[0])) > 0 {
			t.Error("the lease of a client that left long ago is renewed")
		}
	})
}
