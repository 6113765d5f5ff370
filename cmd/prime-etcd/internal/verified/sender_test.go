package verified

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

func TestRenewalsPassABulkOfWrites(t *testing.T) {
	d := &sender{calls: map[uint64]*call{}}
	d.most.Store(1 << 20)
	bulk, count := make(store.Request, 600<<10), 0
	for ; d.enqueue(&call{Item: store.Item{ID: uint64(count), Request: bulk}}); count++ {
		if count > queueBytes/len(bulk) {
			t.Fatal("the queue has no limit")
		}
	}
	renewal := &call{Item: store.Item{ID: 1 << 40, Request: store.Renew("", 1)}, way: forLeases}
	if !d.enqueue(renewal) {
		t.Fatal("the renewal is refused")
	}
	if next := d.take(&d.queues[0]); len(next) != 1 || next[0] != renewal {
		t.Fatalf("the next update has %d requests, and begins with %d", len(next), next[0].ID)
	}
}

// A liar has held time back, and so made an update void.
func TestVoidWriteStaysOutOfTheLeaseQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{life: t.Context()}
		d := &sender{s: s, calls: map[uint64]*call{}}
		s.sender, d.queues[0].news, d.queues[1].news = d, make(chan struct{}, 1), make(chan struct{}, 1)
		d.most.Store(1 << 20)
		go s.execute(t.Context(), make(store.Request, 600<<10), ordinary)
		<-d.queues[1].news
		d.take(&d.queues[1])[0].tell(store.Outcome{Err: store.ErrClock})
		select {
		case <-d.queues[0].news:
			t.Error("a write is in the queue of leases")
		case <-d.queues[1].news:
			if d.take(&d.queues[1])[0].way != urgent {
				t.Error("the liar may get it again")
			}
		}
	})
}

// A part that was sent early reaches the store before its predecessor, which ignores it. A later part gets no outcome.
func TestOvertakingPartIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Store{life: t.Context(), large: make(chan struct{}, 1)}
		d := &sender{s: s, calls: map[uint64]*call{}}
		s.sender, d.queues[1].news = d, make(chan struct{}, 1)
		d.most.Store(1 << 20)
		ended := make(chan error)
		go func() {
			_, err := s.executeParts(t.Context(), make(store.Request, 3500), ordinary, 1000, time.Minute, nil)
			ended <- err
		}()
		next := func() *call {
			<-d.queues[1].news
			return d.take(&d.queues[1])[0]
		}
		first, second := next(), next()
		second.tell(store.Outcome{Err: etcderrors.ErrTooManyRequests})
		first.tell(store.Outcome{})
		again := next()
		if !slices.Equal(again.Request, second.Request) {
			t.Fatal("the ignored part was not sent again")
		}
		<-time.After(50 * time.Second)
		again.tell(store.Outcome{})
		next()
		sent := time.Now()
		if err := <-ended; err != etcderrors.ErrTimeout || time.Since(sent) != time.Minute || len(d.queues[1].calls) > 0 {
			t.Errorf("%v after %v, and %d more parts were sent", err, time.Since(sent), len(d.queues[1].calls))
		}
	})
}
