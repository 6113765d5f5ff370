package equal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified"
	"github.com/primebft/prime/cmd/prime-etcd/internal/verified/verifiedtest"
)

// patience is how long one answer may take.
const patience = 2 * time.Minute

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func startEtcd(t *testing.T) (address string) {
	address, _ = startEtcdIn(t, t.TempDir())
	return address
}

func startEtcdIn(t *testing.T, dir string) (address string, stop func()) {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync, cfg.EnableGRPCGateway, cfg.BcryptCost = dir, true, false, 4
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	anyPort := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	cfg.ListenClientUrls, cfg.AdvertiseClientUrls = anyPort, anyPort
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = anyPort, anyPort
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	e := must(embed.StartEtcd(cfg))
	stop = sync.OnceFunc(e.Close)
	t.Cleanup(stop)
	<-e.Server.ReadyNotify()
	return e.Clients[0].Addr().String(), stop
}

func startFront(t *testing.T) (address string) { return serve(t, verifiedtest.Start(t, 1)[0]) }

func serve(t *testing.T, state *verified.Store) (address string) {
	s := must(front.New(front.Options{Store: state}))
	l := verifiedtest.Listen(t)
	served := make(chan error)
	go func() { served <- s.Serve(l) }()
	t.Cleanup(func() {
		if err := errors.Join(s.Close(), <-served); err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// side is a connection to one of the two, with a stream for watches.
type side struct {
	conn *grpc.ClientConn
	// falsify changes what has come, to show that the test notices. It may be nil.
	falsify func(proto.Message, error) error

	watches  pb.Watch_WatchClient
	received chan *pb.WatchResponse
	ended    error                     // of the stream, once received is closed
	events   map[int64][]*mvccpb.Event // by watch, since they were last compared
}

func dial(t *testing.T, address string) *side {
	conn := must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))))
	t.Cleanup(func() { conn.Close() })
	s := &side{conn: conn, watches: must(pb.NewWatchClient(conn).Watch(t.Context())),
		received: make(chan *pb.WatchResponse, 1<<16), events: map[int64][]*mvccpb.Event{}}
	go func() {
		defer close(s.received)
		for {
			var r *pb.WatchResponse
			if r, s.ended = s.watches.Recv(); s.ended != nil {
				return
			}
			s.received <- r
		}
	}()
	return s
}

// call makes one that is no watch.
func (s *side) call(ctx context.Context, o operation) (answer proto.Message, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	switch answer = o.answer.ProtoReflect().New().Interface(); o.method {
	case pb.KV_RangeStream_FullMethodName, pb.Lease_LeaseKeepAlive_FullMethodName:
		err = s.gather(ctx, o, answer)
	default:
		err = s.conn.Invoke(ctx, o.method, o.request, answer)
	}
	if s.falsify != nil {
		err = s.falsify(answer, err)
	}
	return answer, err
}

// gather sends one request on a stream, and merges the responses: how a range is cut into parts is free.
func (s *side) gather(ctx context.Context, o operation, all proto.Message) error {
	stream, err := s.conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, o.method)
	if err == nil {
		err = errors.Join(stream.SendMsg(o.request), stream.CloseSend())
	}
	for err == nil {
		part := all.ProtoReflect().New().Interface()
		if err = stream.RecvMsg(part); err == nil {
			proto.Merge(all, part)
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// await returns the first response to watches that is wanted, and keeps the events until then. A response that creates
// or cancels has to be wanted. If nudge is not nil, it is sent again and again.
func (s *side) await(nudge *pb.WatchRequest, wanted func(*pb.WatchResponse) bool) (*pb.WatchResponse, error) {
	again, late := time.NewTicker(5*time.Millisecond), time.After(patience)
	defer again.Stop()
	for {
		select {
		case r, open := <-s.received:
			if !open {
				return nil, fmt.Errorf("the stream of watches has ended: %w", s.ended)
			}
			if s.falsify != nil {
				_ = s.falsify(r, nil)
			}
			s.events[r.WatchId] = append(s.events[r.WatchId], r.Events...)
			if wanted(r) {
				return r, nil
			} else if r.Created || r.Canceled {
				return nil, fmt.Errorf("nobody has asked for %v", r)
			}
		case <-again.C:
			if nudge != nil {
				_ = s.watches.Send(nudge) // Recv says why it fails
			}
		case <-late:
			return nil, errors.New("a response to watches has not come")
		}
	}
}
