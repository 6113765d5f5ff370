package watch

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// A watch that is created before its barrier reports nothing until a barrier that began later has passed.
func TestHeldWatchSeesARevocation(t *testing.T) {
	w := newWorld(t)
	w.put("secret")
	w.kv.Put([]byte("j"), []byte("public"), 0)
	var revoked atomic.Bool
	pass, changed := make(chan error, 1), make(chan struct{}, 1)
	defer close(pass)
	w.o.Barrier = func(context.Context) error { return <-pass }
	w.o.RightsChanged = func() <-chan struct{} { return changed }
	w.o.Recheck = func(_ context.Context, ranges []Range) (map[int]error, error) {
		refusals := map[int]error{}
		for i, r := range ranges {
			if string(r.Key) == "k" && revoked.Load() {
				refusals[i] = errors.New("denied")
			}
		}
		return refusals, nil
	}
	c := w.connect()
	pass <- nil
	c.create(&pb.WatchCreateRequest{Key: []byte("first")})
	c.create(&pb.WatchCreateRequest{Key: []byte("j"), StartRevision: 1})
	id := c.create(&pb.WatchCreateRequest{StartRevision: 1}).WatchId
	w.replace(w.kv) // a new store releases no watch
	pass <- nil
	if got := c.changes(1); got != ">public" {
		t.Fatal(got)
	}
	w.kv.Put([]byte("j"), []byte("later"), 0)
	if got := c.changes(1); got != ">later" {
		t.Fatal(got)
	}
	revoked.Store(true)
	changed <- struct{}{}
	pass <- nil
	if r := c.next(); r.WatchId != id || r.CancelReason != "denied" {
		t.Error(r)
	}
}

func TestStaleRightsRefuseNoWatch(t *testing.T) {
	w := newWorld(t)
	var barriers atomic.Int32
	w.o.Barrier = func(context.Context) error { barriers.Add(1); return nil }
	w.o.Permit = func(_ context.Context, key, _ []byte) error {
		if string(key) == "k" && barriers.Load() < 2 {
			return errors.New("denied")
		}
		return nil
	}
	w.o.Recheck = func(ctx context.Context, ranges []Range) (map[int]error, error) {
		for i, r := range ranges {
			if err := w.o.Permit(ctx, r.Key, r.End); err != nil {
				return map[int]error{i: err}, nil
			}
		}
		return nil, nil
	}
	c := w.connect()
	c.create(&pb.WatchCreateRequest{Key: []byte("first")})
	if r := c.create(&pb.WatchCreateRequest{StartRevision: 1}); r.Canceled {
		t.Error(r)
	}
}

func TestProgressRequestWaitsForHeldWatches(t *testing.T) {
	w := newWorld(t)
	w.put("a")
	pass := make(chan error, 1)
	defer close(pass)
	w.o.Barrier = func(context.Context) error { return <-pass }
	c := w.connect()
	pass <- nil
	first := c.create(&pb.WatchCreateRequest{Key: []byte("first")}).WatchId
	c.create(&pb.WatchCreateRequest{StartRevision: 1})
	go func() {
		c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{
			ProgressRequest: &pb.WatchProgressRequest{}}}
		c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{
			CancelRequest: &pb.WatchCancelRequest{WatchId: first}}}
	}()
	if r := c.next(); !r.Canceled { // so the stream has handled the progress request
		t.Fatal(r)
	}
	pass <- nil
	if r := c.next(); len(r.Events) != 1 {
		t.Fatal(r)
	}
	if r := c.next(); r.WatchId != noWatch || r.Header.Revision != 2 {
		t.Error(r)
	}
}

func TestProgressRequestTakesNoBarrier(t *testing.T) {
	w := newWorld(t)
	var barriers atomic.Int32
	w.o.Barrier = func(context.Context) error { barriers.Add(1); return nil }
	c := w.connect()
	c.create(&pb.WatchCreateRequest{Key: []byte("first")})
	c.create(&pb.WatchCreateRequest{StartRevision: 2})
	for _, value := range []string{"a", "b"} {
		w.put(value)
		c.changes(1)
	}
	if r := c.progress(); r.Header.Revision != 3 || barriers.Load() != 2 {
		t.Errorf("%v after %d barriers, want 2", r, barriers.Load())
	}
}

// The client creates another watch while a progress request waits for a barrier.
func TestNewWatchesDoNotStarveAProgressRequest(t *testing.T) {
	w := newWorld(t)
	w.put("a")
	barriers := make(chan chan struct{}, 3)
	w.o.Barrier = func(ctx context.Context) error {
		pass := make(chan struct{})
		barriers <- pass
		select {
		case <-pass:
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	c := w.connect()
	go func() { close(<-barriers) }()
	first := c.create(&pb.WatchCreateRequest{Key: []byte("first")}).WatchId
	c.create(&pb.WatchCreateRequest{Key: []byte("quiet"), StartRevision: 1})
	go func() {
		c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{
			ProgressRequest: &pb.WatchProgressRequest{}}}
		c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{
			CancelRequest: &pb.WatchCancelRequest{WatchId: first}}}
	}()
	c.next() // the cancellation, so the progress request is deferred
	held := <-barriers
	c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("quiet"), StartRevision: 1}}}
	go func() {
		<-barriers // that of the new watch, which never passes
		close(held)
	}()
	if r := c.next(); r.WatchId != noWatch || r.Header.Revision != 2 {
		t.Errorf("got %v, want the progress response", r)
	}
}
