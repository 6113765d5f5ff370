package watch

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"google.golang.org/protobuf/proto"
)

// The metadata of the libraries' streams.
var (
	fromGo     = []string{"user-agent", "grpc-go/1.83.2", rpctypes.MetadataClientAPIVersionKey, "3.7"}
	fromNode   = []string{"user-agent", "grpc-node-js/1.14.7"}
	fromPython = []string{"user-agent", "grpc-python/1.51.1 grpc-c/29.0.0 (linux; chttp2)"}
)

// putLarge writes revisions of two events, with 1.4 MiB in all.
func (w *world) putLarge(revisions int) {
	for range revisions {
		txn := w.kv.Write(traceutil.Get(w.t.Context()))
		txn.Put([]byte("k1"), make([]byte, 700<<10), 0)
		txn.Put([]byte("k2"), make([]byte, 700<<10), 0)
		txn.End()
	}
}

// expectSmallResponses reads the revisions of putLarge from 2 to last, as a client with gRPC's default limit that
// could resume after the header of any response.
func (c *client) expectSmallResponses(last int64) {
	c.t.Helper()
	for events := int64(0); events < 2*(last-1); {
		r := c.next()
		for _, e := range r.Events {
			if e.Kv.ModRevision != 2+events/2 {
				c.t.Fatalf("event %d has revision %d", events, e.Kv.ModRevision)
			}
			events++
		}
		if proto.Size(r) > 4<<20 || !r.Fragment && (events%2 != 0 || r.Header.Revision != 1+events/2) {
			c.t.Fatalf("after %d events: %d bytes, with the revision %d", events, proto.Size(r), r.Header.Revision)
		}
	}
}

func TestHistoryFitsDefaultMessageLimit(t *testing.T) {
	w := newWorld(t)
	w.o.FragmentBytes = func() int { return 10 << 20 } // the cluster's request limit has been raised
	w.putLarge(5)
	for _, r := range []*pb.WatchCreateRequest{{}, {PrevKv: true}, {Fragment: true}} {
		r.RangeEnd, r.StartRevision = []byte("l"), 1
		c := w.connect(fromPython...)
		c.create(r)
		c.expectSmallResponses(6)
	}
	c := w.connect(fromGo...)
	c.create(&pb.WatchCreateRequest{RangeEnd: []byte("l"), StartRevision: 1})
	if got := len(c.next().Events); got != 10 {
		t.Errorf("the Go client gets %d of 10 events in its first response", got)
	}
}

func TestSlowWatcherFitsDefaultMessageLimit(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	w := newWorld(t)
	c := w.connect()
	c.create(&pb.WatchCreateRequest{RangeEnd: []byte("l")})
	w.putLarge(30) // more than twice queueBytes
	c.expectSmallResponses(31)
}

// The Node.js client resumes after the revision in the header, so that must not pass any unreported event.
func TestHeaderDoesNotPassUnreportedEvents(t *testing.T) {
	w := newWorld(t)
	for range stepRevisions + 1 {
		w.put("")
	}
	for want, from := range map[int64][]string{stepRevisions + 1: fromNode, stepRevisions + 2: fromGo} {
		c := w.connect(from...)
		c.create(&pb.WatchCreateRequest{StartRevision: 1})
		if r := c.next(); len(r.Events) != stepRevisions || r.Header.Revision != want {
			t.Errorf("%s: %d events, with the revision %d", from[1], len(r.Events), r.Header.Revision)
		}
	}
}

func TestNodeWatchIsCreatedAfterItsBarrier(t *testing.T) {
	w := roomy(t)
	w.o.Barrier = func(context.Context) error { w.put(""); return nil }
	c := w.connect(fromNode...)
	for want := int64(2); want < 20; want++ {
		if r := c.create(&pb.WatchCreateRequest{Key: []byte("other"), StartRevision: 1}); r.Header.Revision != want {
			t.Fatalf("%v, want the revision %d", r, want)
		}
	}
}

func TestPythonStreamEndsWithARefusal(t *testing.T) {
	w, denied := newWorld(t), errors.New("denied")
	var revoked atomic.Bool
	w.o.Recheck = func(_ context.Context, ranges []Range) (map[int]error, error) {
		if revoked.Load() && len(ranges) > 0 {
			return map[int]error{0: denied}, nil
		}
		return nil, nil
	}
	c := w.connect(fromPython...)
	c.create(&pb.WatchCreateRequest{})
	c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{Key: make([]byte, 4<<10)}}}
	if err := c.end(); !strings.Contains(err.Error(), "too many watches") {
		t.Error(err)
	}
	c = w.connect(fromPython...)
	c.create(&pb.WatchCreateRequest{})
	revoked.Store(true)
	w.replace(w.kv)
	if err := c.end(); err != denied {
		t.Error(err)
	}
}

// end returns the error that ends the stream. No response may precede it.
func (c *client) end() (err error) {
	c.t.Helper()
	select {
	case err = <-c.ended:
	case r := <-c.responses:
		c.t.Fatalf("%v, want the end of the stream", r)
	}
	return err
}
