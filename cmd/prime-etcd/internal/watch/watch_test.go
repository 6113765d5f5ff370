package watch

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// world is a Server on etcd's own store.
type world struct {
	*Server
	t        *testing.T
	mu       sync.Mutex
	kv       withHistory
	replaced chan struct{}
}

func newWorld(t *testing.T) *world {
	t.Parallel()
	w := &world{t: t, replaced: make(chan struct{})}
	w.kv = w.storeWith()
	w.Server = New(Options{
		Store: func() Source {
			w.mu.Lock()
			defer w.mu.Unlock()
			return Source{w.kv.Feed, w.kv.history, w.replaced}
		},
		Barrier:       func(context.Context) error { return nil },
		Permit:        func(context.Context, []byte, []byte) error { return nil },
		RightsChanged: func() <-chan struct{} { return nil },
		Recheck:       func(context.Context, []Range) (map[int]error, error) { return nil, nil },
		Header:        func(revision int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: revision} },
		Guard:         func(read func() error) error { return read() },
		Refused:       func(context.Context, error) {}, SendTimeout: time.Hour,
		Progress: time.Hour, FragmentBytes: func() int { return 250 }, OfStream: 3, InAll: 4,
	})
	return w
}

// storeWith makes a store in which the key k has had some values.
func (w *world) storeWith(values ...string) withHistory {
	files, err := segments.OpenFiles(w.t.TempDir(), false, slog.New(slog.DiscardHandler))
	if err != nil {
		w.t.Fatal(err)
	}
	b := segments.NewBackend(segments.Contents{Revisions: &segments.State{}}, files)
	kv := NewFeed(mvcc.New(zap.NewNop(), b, &lease.FakeLessor{}, mvcc.StoreConfig{}))
	w.t.Cleanup(func() { kv.Close() })
	for _, v := range values {
		kv.Put([]byte("k"), []byte(v), 0)
	}
	return withHistory{kv, b.Revisions, b.Settle}
}

type withHistory struct {
	*Feed
	history func() *segments.State
	seal    func()
}

func (w *world) replace(kv withHistory) {
	w.mu.Lock()
	defer w.mu.Unlock()
	close(w.replaced)
	w.kv, w.replaced = kv, make(chan struct{})
}

func (w *world) put(value string) { w.kv.Put([]byte("k"), []byte(value), 0) }

// client is a stream without any buffer.
type client struct {
	grpc.ServerStream
	t         *testing.T
	ctx       context.Context
	requests  chan *pb.WatchRequest
	responses chan *pb.WatchResponse
	ended     chan error
	close     func()
}

// connect opens a stream. Its metadata are names and values in turn.
func (w *world) connect(sent ...string) *client {
	ctx, cancel := context.WithCancel(metadata.NewIncomingContext(w.t.Context(), metadata.Pairs(sent...)))
	c := &client{t: w.t, ctx: ctx, requests: make(chan *pb.WatchRequest), responses: make(chan *pb.WatchResponse),
		ended: make(chan error, 1)}
	var served sync.WaitGroup
	served.Go(func() { c.ended <- w.Watch(c) })
	c.close = func() { cancel(); served.Wait() }
	w.t.Cleanup(c.close)
	return c
}

func (c *client) Context() context.Context { return c.ctx }

func (c *client) Recv() (*pb.WatchRequest, error) {
	select {
	case r := <-c.requests:
		return r, nil
	case <-c.ctx.Done():
		return nil, c.ctx.Err()
	}
}

func (c *client) Send(r *pb.WatchResponse) error {
	select {
	case c.responses <- r:
		return nil
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

func (c *client) next() *pb.WatchResponse {
	c.t.Helper()
	select {
	case r := <-c.responses:
		return r
	case <-time.After(time.Minute):
		c.t.Fatal("no response")
		return nil
	}
}

func (c *client) create(r *pb.WatchCreateRequest) *pb.WatchResponse {
	if r.Key == nil {
		r.Key = []byte("k")
	}
	c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
	return c.next()
}

func (c *client) progress() *pb.WatchResponse {
	ask := &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}
	c.requests <- &pb.WatchRequest{RequestUnion: ask}
	return c.next()
}

// changes reads n events, each as "previous>value".
func (c *client) changes(n int) string {
	var all []string
	for len(all) < n {
		for _, e := range c.next().Events {
			all = append(all, string(e.PrevKv.GetValue())+">"+string(e.Kv.Value))
		}
	}
	return strings.Join(all, " ")
}

func TestWatchesGoOnInANewStore(t *testing.T) {
	w := newWorld(t)
	c := w.connect()
	c.create(&pb.WatchCreateRequest{PrevKv: true})
	w.put("a")
	if got := c.changes(1); got != ">a" {
		t.Fatal(got)
	}
	w.put("b") // is on its way or not
	w.replace(w.storeWith("a", "b", "c"))
	if got := c.changes(2); got != "a>b b>c" {
		t.Fatal(got)
	}
	w.replace(w.storeWith("a", "b", "c"))
	if r := c.progress(); r.WatchId != noWatch || r.Header.Revision != 4 {
		t.Fatal(r)
	}
	gone := w.storeWith("a", "b", "c", "d", "e")
	if _, err := gone.Compact(traceutil.Get(t.Context()), 6); err != nil {
		t.Fatal(err)
	}
	w.replace(gone)
	over := c.next()
	if !over.Canceled || over.CompactRevision != 6 {
		t.Fatal(over)
	}
	// It keeps its id, and is not told twice.
	w.replace(w.storeWith("a", "b", "c", "d", "e", "f"))
	if r := c.create(&pb.WatchCreateRequest{Key: []byte("other")}); !r.Created || r.WatchId == over.WatchId {
		t.Fatal(r)
	}
	c.requests <- &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{
		CancelRequest: &pb.WatchCancelRequest{WatchId: over.WatchId}}}
	if r := c.next(); !r.Canceled || r.WatchId != over.WatchId || r.CompactRevision != 0 {
		t.Fatal(r)
	}
}

func TestWatchFromNowBeginsAfterABarrier(t *testing.T) {
	w := newWorld(t)
	w.o.Barrier = func(context.Context) error { w.put("told elsewhere"); return nil }
	c := w.connect()
	if r := c.create(&pb.WatchCreateRequest{}); r.Header.Revision != 2 {
		t.Fatal(r)
	}
	if r := c.progress(); r.Header.Revision != 2 || len(r.Events) > 0 {
		t.Fatal(r)
	}
	w.put("new")
	if got := c.changes(1); got != ">new" {
		t.Fatal(got)
	}
}

func TestSlowWatcherHoldsNobodyUp(t *testing.T) {
	w := newWorld(t)
	slow, quick := w.connect(), w.connect()
	slow.create(&pb.WatchCreateRequest{})
	quick.create(&pb.WatchCreateRequest{PrevKv: true})
	var want []string
	for i := range 3 * queueNotices {
		w.put(strconv.Itoa(i))
		quick.changes(1)
		want = append(want, ">"+strconv.Itoa(i)) // without the previous values that the other has asked for
	}
	if got := slow.changes(len(want)); got != strings.Join(want, " ") {
		t.Fatal(got)
	}
}

func TestFragments(t *testing.T) {
	w := newWorld(t)
	for range 5 {
		w.put(strings.Repeat("v", 80))
	}
	c := w.connect()
	c.create(&pb.WatchCreateRequest{StartRevision: 1, Fragment: true})
	for i, events := range []int{2, 2, 1} {
		if r := c.next(); len(r.Events) != events || r.Fragment != (i < 2) {
			t.Fatalf("%d: %v", i, r)
		}
	}
}

func TestWatchIDsAndRefusals(t *testing.T) {
	c := newWorld(t).connect()
	for _, step := range []struct {
		r      *pb.WatchCreateRequest
		id     int64
		reason string
	}{
		{&pb.WatchCreateRequest{WatchId: 1}, 1, ""},
		{&pb.WatchCreateRequest{WatchId: 1}, noWatch, mvcc.ErrWatcherDuplicateID.Error()},
		{&pb.WatchCreateRequest{RangeEnd: []byte("a")}, noWatch, mvcc.ErrEmptyWatcherRange.Error()},
		{&pb.WatchCreateRequest{StartRevision: -1}, noWatch, "etcdserver: mvcc: required revision has been compacted"},
		{&pb.WatchCreateRequest{}, 0, ""},
		{&pb.WatchCreateRequest{}, 2, ""},
	} {
		r := c.create(step.r)
		if !r.Created || r.WatchId != step.id || r.CancelReason != step.reason || r.Canceled != (step.reason != "") {
			t.Errorf("%v: %v", step.r, r)
		}
	}
}

func TestWatchesAreLimited(t *testing.T) {
	w := newWorld(t)
	one, other := w.connect(), w.connect()
	expect := func(c *client, keyBytes int, reason string) {
		t.Helper()
		r := c.create(&pb.WatchCreateRequest{Key: make([]byte, keyBytes)})
		if r.Canceled != (reason != "") || !strings.Contains(r.CancelReason, reason) {
			t.Fatal(r)
		}
	}
	expect(one, 1024, "")
	expect(one, 1, "")
	expect(one, 1, "a stream has at most 3")
	expect(other, 1, "")
	expect(other, 1, "a frontend has at most 4")
	cancel := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 1}}
	one.requests <- &pb.WatchRequest{RequestUnion: cancel}
	if r := one.next(); !r.Canceled || r.WatchId != 1 {
		t.Fatal(r)
	}
	expect(other, 1, "")
	one.close()
	other.close()
	if left := w.weight.Load(); left != 0 {
		t.Errorf("%d are still counted", left)
	}
}

func TestOldWatchesReadHistoryThemselves(t *testing.T) {
	w := newWorld(t)
	for i := range 2500 {
		w.put(strconv.Itoa(i))
		w.kv.Put([]byte("other"), nil, 0)
	}
	c := w.connect()
	c.create(&pb.WatchCreateRequest{StartRevision: 1})
	for i := 0; i <= 2500; {
		events := c.next().Events
		for _, e := range events {
			if string(e.Kv.Value) != strconv.Itoa(i) || len(events) > stepRevisions {
				t.Fatalf("%v among %d events, want %d", e, len(events), i)
			}
			i++
		}
		if i == 2500 {
			w.put("2500")
		}
	}
}
