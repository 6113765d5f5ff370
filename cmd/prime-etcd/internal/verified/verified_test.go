package verified_test

import (
	"bytes"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

func TestCopies(t *testing.T) {
	copies := verifiedtest.Start(t, 2)
	ctx := t.Context()
	put := func(key string, value []byte, lease int64) int64 {
		response, err := copies[0].Do(ctx,
			&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(key), Value: value, Lease: lease}})
		if err != nil {
			t.Error(err)
			return 0
		}
		return response.(*pb.PutResponse).Header.Revision
	}

	var writers sync.WaitGroup
	var revisions sync.Map
	for range 200 {
		writers.Go(func() {
			if _, twice := revisions.LoadOrStore(put("k", nil, 0), true); twice {
				t.Error("two requests have one response")
			}
		})
	}
	writers.Wait()

	large := bytes.Repeat([]byte("large"), store.RequestBytes/5-10)
	put("large", large, 0)
	if err := copies[1].Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	found, err := copies[1].View().KV.Range(ctx, []byte("large"), nil, mvcc.RangeOptions{})
	if err != nil || found.Rev != 202 || !bytes.Equal(found.KVs[0].Value, large) {
		t.Fatalf("the other copy: %v", err)
	}

	watch := copies[1].View().KV.NewWatchStream()
	defer watch.Close()
	if _, err := watch.Watch(ctx, 0, []byte("leased"), nil, 0); err != nil {
		t.Fatal(err)
	}
	if _, err := copies[0].Do(ctx, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: 3}}); err != nil {
		t.Fatal(err)
	}
	put("leased", nil, 1)
	renewed := time.Now().Truncate(time.Millisecond)
	if _, err := copies[1].Renew(ctx, "", 1); err != nil {
		t.Fatal(err)
	}
	<-watch.Chan()
	if e := (<-watch.Chan()).Events[0]; e.Type != mvccpb.Event_DELETE || time.Since(renewed) < 3*time.Second {
		t.Fatalf("%v after %v", e, time.Since(renewed))
	}
	t.Logf("a lease of 3 s has ended after %v", time.Since(renewed))
}
