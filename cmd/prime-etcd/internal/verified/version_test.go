package verified_test

import (
	"fmt"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// In an idle cluster, the frontend's empty updates complete a compaction that takes several steps.
func TestCompactionEndsInAnIdleCluster(t *testing.T) {
	c := withClocks(t)
	txn := &pb.TxnRequest{}
	for i := range 63 {
		nested := &pb.TxnRequest{}
		for k := range 64 {
			nested.Success = append(nested.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
				RequestPut: &pb.PutRequest{Key: fmt.Append(nil, i, "/", k)}}})
		}
		txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: nested}})
	}
	do := func(r *pb.InternalRaftRequest) int64 {
		if _, err := c.Do(c.ctx, r); err != nil {
			t.Fatal(err)
		}
		return c.View().History().Size()
	}
	once := do(&pb.InternalRaftRequest{Txn: txn})
	for range 8 {
		do(&pb.InternalRaftRequest{Txn: txn})
	}
	do(&pb.InternalRaftRequest{Compaction: &pb.CompactionRequest{Revision: c.View().KV.Rev()}})
	if err := c.AwaitCompaction(c.ctx); err != nil || c.View().History().Size() != once {
		t.Fatalf("%d bytes, want %d: %v", c.View().History().Size(), once, err)
	}
}

// While ordered time is ahead, a lease ends before ordered time reaches its deadline, and not before its TTL.
func TestLeaseEndsInRealTime(t *testing.T) {
	c := withClocks(t)
	c.set(day, 1, 2, 3, 4)
	c.reach(day)
	c.set(0, 1, 2, 3, 4)
	c.want(nil, aheadOfFrontend)
	const ttl = 3
	again := time.NewTicker(100 * time.Millisecond)
	defer again.Stop()
	for early := false; !early; { // on a machine that stalls, ordered time may be first
		begun := time.Now()
		if _, err := c.Do(c.ctx, &pb.InternalRaftRequest{LeaseGrant: &pb.LeaseGrantRequest{ID: 1, TTL: ttl}}); err != nil {
			t.Fatal(err)
		}
		var deadline time.Time
		for l, ok := c.View().Lease(1, false); ok; l, ok = c.View().Lease(1, false) {
			if deadline = l.Deadline; c.put() != nil && c.ctx.Err() != nil {
				t.Fatal("the lease does not expire")
			}
			select {
			case <-again.C:
			case <-c.ctx.Done():
			}
		}
		if time.Since(begun) < ttl*time.Second {
			t.Fatalf("the lease ended after %v", time.Since(begun))
		}
		t.Logf("a lease of %d s ended after %v, %v before its deadline", ttl, time.Since(begun), deadline.Sub(c.Now()))
		early = c.Now().Before(deadline)
	}
}
