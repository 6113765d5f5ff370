package front

import (
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
	"github.com/primebft/prime/internal/lab/wait"
)

// A front that has not heard yet that auth is enabled grants no watch: it would last.
//
//make:test-slow
func TestWatchAtAFrontThatIsBehind(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	stores, ctx := verifiedtest.Start(t, 2), patient(t)
	a := serve(t, Options{Store: stores[0]})
	b := serve(t, Options{Store: stores[1]}, func(l *limits) { l.request = 100 * time.Millisecond })
	held, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	hold := sync.OnceFunc(func() { close(held); <-release })
	must(stores[1].View().KV.NewWatchStream().Watch(ctx, 0, []byte("brake"), nil, 0,
		func(*mvccpb.Event) bool { hold(); return true }))
	must(a.client(t).Put(ctx, "brake", ""))
	<-held
	enableAuth(ctx, a.client(t))
	w := must(pb.NewWatchClient(b.client(t).ActiveConnection()).Watch(ctx))
	_ = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{ // Recv has the error
		CreateRequest: &pb.WatchCreateRequest{Key: []byte("secret"), StartRevision: 1}}})
	if r, err := w.Recv(); status.Code(err) != codes.Unavailable {
		t.Fatalf("%v, %v", r, err)
	}
}

//make:test-slow
func TestCallsWithoutTheirMessage(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	f, ctx := start(t, func(l *limits) { l.calls, l.greeting = 2, 3*time.Second })
	c := f.client(t)
	var calls []grpc.ClientStream
	for range 3 {
		calls = append(calls,
			must(c.ActiveConnection().NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, "/etcdserverpb.KV/Put")))
	}
	for i, want := range []codes.Code{codes.Canceled, codes.Canceled, codes.ResourceExhausted} {
		if err := calls[i].RecvMsg(&pb.PutResponse{}); status.Code(err) != want {
			t.Errorf("call %d: %v, want %v", i, err, want)
		}
	}
	wait.Until(t, "the ended calls have freed their slots", func() bool { return f.arriving.Load() == 0 })
	must(c.Get(ctx, "a"))
}
