package verified

import (
	"testing"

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
	renewal := &call{Item: store.Item{ID: 1 << 40, Request: store.Renew("", 1)}, urgent: true}
	if !d.enqueue(renewal) {
		t.Fatal("the renewal is refused")
	}
	if next := d.take(&d.queues[0]); len(next) != 1 || next[0] != renewal {
		t.Fatalf("the next update has %d requests, and begins with %d", len(next), next[0].ID)
	}
}
