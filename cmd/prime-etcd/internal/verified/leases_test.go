package verified

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/proto/clock"
)

// TestNoTicksUnlessServing counts the empty updates of a frontend whose copy has an overdue lease.
func TestNoTicksUnlessServing(t *testing.T) {
	kv, err := store.Open(store.Options{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	grant, err := store.Etcd(&pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 4}})
	if err != nil {
		t.Fatal(err)
	}
	granted := time.Unix(1e8, 0) // before the clock of synctest
	kv.Deliver([]app.Record{{Ordinal: 1, Index: 1, Total: 1, Origin: 1, Client: [32]byte{1}, Time: granted.UnixNano(),
		Payload: store.EncodeUpdate(granted, []store.Item{{Request: grant}})}})
	synctest.Test(t, func(t *testing.T) {
		s := &Store{life: t.Context(), store: kv, cfg: follow.Config{Log: slog.New(slog.DiscardHandler)}, sender: &sender{},
			clock: &calendar{wall: time.Now, ordered: kv.Time, monotonic: clock.NewReal()}}
		s.sender.fresh.Store(&time.Time{})
		serving := make(chan bool)
		var ticks atomic.Int64
		go s.keepTime(func(ctx context.Context) bool {
			select {
			case is := <-serving:
				return is
			case <-ctx.Done():
				return false
			}
		}, func(context.Context) { ticks.Add(1) })
		for i, is := range []bool{false, false, true, false} {
			serving <- is
			if synctest.Wait(); ticks.Load() != int64(i/2) {
				t.Fatalf("%d empty updates after check %d", ticks.Load(), i)
			}
		}
	})
}
