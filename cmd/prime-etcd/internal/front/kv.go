package front

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/auth"
	"go.etcd.io/etcd/server/v3/etcdserver/apply"
	"go.etcd.io/etcd/server/v3/etcdserver/txn"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
)

// quiet is the log of etcd's reads, whose errors go to the client.
var quiet = zap.NewNop()

type response interface {
	proto.Message
	GetHeader() *pb.ResponseHeader
}

// submit has a request ordered and executed in the caller's name.
func submit[R response](ctx context.Context, s *Server, r *pb.InternalRaftRequest) (answer R, err error) {
	user, err := s.writer(ctx)
	if r.AuthStatus != nil && errors.Is(err, auth.ErrUserEmpty) { // a client asks this before it logs in
		err = nil
	}
	if err != nil {
		return answer, err
	}
	r.Header = &pb.RequestHeader{Username: user}
	s.metrics.pendingWrites.Inc()
	got, err := s.store.DoWithin(ctx, r, s.store.Stretch(s.limits.request))
	s.metrics.writeEnded(ctx, err)
	if err != nil {
		return answer, whoseTimeout(ctx, ctx, err)
	}
	answer, ok := got.(R)
	if !ok || !answer.ProtoReflect().IsValid() {
		return answer, fmt.Errorf("prime-etcd: the store has answered with %T, not with a %T", got, answer)
	}
	if h := s.fill(answer.GetHeader()); h != answer.GetHeader() {
		m := answer.ProtoReflect()
		m.Set(m.Descriptor().Fields().ByName("header"), protoreflect.ValueOfMessage(h.ProtoReflect()))
	}
	return answer, nil
}

type kvService struct {
	pb.UnimplementedKVServer
	s *Server
}

func (k kvService) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return submit[*pb.PutResponse](ctx, k.s, &pb.InternalRaftRequest{Put: r})
}

func (k kvService) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return submit[*pb.DeleteRangeResponse](ctx, k.s, &pb.InternalRaftRequest{DeleteRange: r})
}

func (k kvService) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	answer, err := submit[*pb.CompactionResponse](ctx, k.s, &pb.InternalRaftRequest{Compaction: r})
	if err == nil && r.Physical {
		err = k.s.store.AwaitCompaction(ctx)
	}
	return answer, err
}

func (k kvService) Range(ctx context.Context, r *pb.RangeRequest) (answer *pb.RangeResponse, err error) {
	if err := k.s.store.View().Limits().Check(&pb.InternalRaftRequest{Range: r}); err != nil {
		return nil, err
	}
	err = k.s.read(ctx, !r.Serializable, mayRead(r.Key, r.RangeEnd), func(v *store.View) (err error) {
		answer, _, err = txn.Range(ctx, quiet, v.KV, r, true)
		return err
	})
	if err != nil {
		return nil, err
	}
	answer.Header = k.s.fill(answer.Header)
	return answer, nil
}

func (k kvService) Txn(ctx context.Context, r *pb.TxnRequest) (answer *pb.TxnResponse, err error) {
	request := &pb.InternalRaftRequest{Txn: r}
	if !txn.IsTxnReadonly(r) {
		return submit[*pb.TxnResponse](ctx, k.s, request)
	}
	if err := k.s.store.View().Limits().Check(request); err != nil {
		return nil, err
	}
	// etcd takes a transaction of compares alone for serializable, though nobody has asked for that.
	fresh := !txn.IsTxnSerializable(r) || len(r.Success)+len(r.Failure) == 0
	may := func(v *store.View, who *auth.AuthInfo) error {
		return apply.CheckTxnAuth(v.ReadAuth(), who, v.Lessor(), r)
	}
	err = k.s.read(ctx, fresh, may, func(v *store.View) (err error) {
		answer, err = v.ReadTxn(ctx, r)
		return err
	})
	if err != nil {
		return nil, err
	}
	answer.Header = k.s.fill(answer.Header)
	return answer, nil
}

// RangeStream sends a range in parts of about the size of the largest request, all of one revision. The last has the
// header and the count.
func (k kvService) RangeStream(r *pb.RangeRequest, client pb.KV_RangeStreamServer) error {
	switch err := k.s.store.View().Limits().Check(&pb.InternalRaftRequest{Range: r}); {
	case err != nil:
		return err
	case !txn.IsDefaultOrdering(r.SortTarget, r.SortOrder):
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case txn.HasRevisionFilters(r):
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	ctx, may := client.Context(), mayRead(r.Key, r.RangeEnd)
	p := &parts{next: proto.CloneOf(r), wanted: r.Limit, keys: 10}
	if p.wanted <= 0 {
		p.wanted = math.MaxInt64
	}
	// A target without an order sorts, too. etcd overlooks that, and its parts then repeat some keys and lack others.
	if r.SortTarget != pb.RangeRequest_KEY {
		p.keys = p.wanted
	}
	for fresh := !r.Serializable; ; fresh = serializable {
		var part *pb.RangeResponse
		err := k.s.read(ctx, fresh, may, func(v *store.View) (err error) {
			part, err = p.get(ctx, v)
			return err
		})
		if err != nil {
			return err
		}
		last := p.advance(part)
		if last {
			part.Header = k.s.header(p.revision)
		}
		if err := k.sendPart(client, part); err != nil || last {
			return err
		}
	}
}

// sendPart divides a part that is larger than the largest request, because clients may receive only 4 MiB at once.
func (k kvService) sendPart(client pb.KV_RangeStreamServer, part *pb.RangeResponse) error {
	send := func(r *pb.RangeResponse) error {
		return sendWithin(k.s.upkeep.sendTimeout, client.Send, &pb.RangeStreamResponse{RangeResponse: r})
	}
	first, size := 0, 0
	for i, kv := range part.Kvs {
		more := proto.Size(kv)
		if size += more; size > store.RequestBytes && i > first {
			if err := send(&pb.RangeResponse{Kvs: part.Kvs[first:i]}); err != nil {
				return err
			}
			first, size = i, more
		}
	}
	part.Kvs = part.Kvs[first:]
	return send(part)
}

// parts is how far a RangeStream has come.
type parts struct {
	next         *pb.RangeRequest
	revision     int64 // of the store, when the first part was read
	sent, wanted int64
	keys         int64 // of the next part
}

func (p *parts) get(ctx context.Context, v *store.View) (*pb.RangeResponse, error) {
	p.next.Limit = min(p.keys, p.wanted-p.sent)
	// Counting goes through all of the rest, so only a part that reaches the client's limit does it.
	counted := p.next.CountOnly || p.next.Limit == p.wanted-p.sent
	part, _, err := txn.Range(ctx, quiet, v.KV, p.next, counted)
	if err == nil && !counted {
		part.Count = int64(len(part.Kvs))
	}
	return part, err
}

// advance makes of a range what the client is sent, and reports whether it is the last.
func (p *parts) advance(part *pb.RangeResponse) (last bool) {
	if p.revision == 0 {
		if p.revision = part.Header.Revision; p.next.Revision <= 0 {
			p.next.Revision = p.revision
		}
	}
	n := int64(len(part.Kvs))
	part.Count += p.sent
	if p.sent += n; !part.More || n == 0 || p.sent == p.wanted {
		return true
	}
	part.Header, part.More, part.Count = nil, false, 0
	p.next.Key = slices.Concat(part.Kvs[n-1].Key, []byte{0})
	p.keys = max(1, min(4*n, n*store.RequestBytes/int64(proto.Size(part))))
	return false
}
