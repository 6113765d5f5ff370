package front

import (
	"context"
	"strings"
	"time"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/internal/sys/chans"
)

// sent is the first value of one name in a call's metadata.
func sent(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[0]
	}
	return ""
}

type arrivalKey struct{}

// arrives limits calls whose message has not come, in number and in time: gRPC reads it before any interceptor runs.
func (s *Server) arrives(ctx context.Context, info *tap.Info) (context.Context, error) {
	if s.arriving.Add(1) > int64(s.limits.calls) {
		s.arriving.Add(-1)
		s.logRefusal(ctx, info.FullMethodName, rpctypes.ErrGRPCRequestTooManyRequests)
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	}
	ctx, cancel := context.WithCancel(ctx) // gRPC ends the parent with the call
	late := time.AfterFunc(s.limits.greeting, cancel)
	arrived := context.AfterFunc(ctx, func() {
		late.Stop()
		s.arriving.Add(-1)
	})
	return context.WithValue(ctx, arrivalKey{}, func() {
		if arrived() {
			late.Stop()
			s.arriving.Add(-1)
		}
	}), nil
}

// admit counts a call as being served, also if it refuses it.
func (s *Server) admit(ctx context.Context, method string) (needsLeader bool, err error) {
	if arrived, ok := ctx.Value(arrivalKey{}).(func()); ok {
		arrived()
	}
	needsLeader = sent(ctx, rpctypes.MetadataRequireLeaderKey) == rpctypes.MetadataHasLeader
	switch {
	case s.calls.Add(1) > int64(s.limits.calls):
		err = rpctypes.ErrGRPCRequestTooManyRequests
	case chans.Closed(s.store.Done()):
		err = rpctypes.ErrGRPCStopped
	case !s.caughtUp.Load() && !strings.HasPrefix(method, healthService):
		err = errCatchingUp
	case !utf8.ValidString(sent(ctx, rpctypes.MetadataClientAPIVersionKey)):
		err = rpctypes.ErrGRPCInvalidClientAPIVersion
	case needsLeader:
		err = s.standing.awaitLeader(ctx)
	}
	if err == nil && !strings.HasPrefix(method, healthService) {
		err = s.admitAnonymous(ctx)
	}
	return needsLeader, err
}

func (s *Server) aroundCall(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler,
) (response any, err error) {
	m, began := s.metrics.begin(ctx, "unary", info.FullMethod), time.Now()
	defer s.calls.Add(-1)
	m.received.Inc()
	if _, err = s.admit(ctx, info.FullMethod); err == nil {
		err = s.checkSize(request)
	}
	if err == nil {
		err = s.store.Guard(func() (err error) {
			response, err = serve(ctx, request)
			return err
		})
	}
	if err == nil {
		m.sent.Inc()
	}
	err = outward(err)
	s.logRefusal(ctx, info.FullMethod, err)
	s.logIfSlow(ctx, info.FullMethod, began, request, response)
	m.end(err, began)
	return response, err
}

func (s *Server) aroundStream(
	service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler,
) error {
	m, began := s.metrics.begin(stream.Context(), "stream", info.FullMethod), time.Now()
	defer s.calls.Add(-1)
	ctx := lasting(stream.Context())
	needsLeader, err := s.admit(ctx, info.FullMethod)
	if err == nil {
		if needsLeader {
			var release func()
			ctx, release = s.standing.whileLeader(ctx)
			defer release()
		}
		if isEndless(info) {
			var release func()
			ctx, release = s.untilDrain(ctx)
			defer release()
		}
		err = s.store.Guard(func() error { return serve(service, streamWith{stream, ctx, s, m}) })
		if cause := context.Cause(ctx); cause == rpctypes.ErrGRPCNoLeader || cause == rpctypes.ErrGRPCStopped {
			err = cause
		}
	}
	err = outward(err)
	s.logRefusal(ctx, info.FullMethod, err)
	m.end(err, began)
	return err
}

// streamWith is a stream with another context, whose messages are counted and limited.
type streamWith struct {
	grpc.ServerStream
	ctx     context.Context
	server  *Server
	metrics *methodMetrics
}

func (s streamWith) Context() context.Context { return s.ctx }

func (s streamWith) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if body, ok := s.ctx.Value(pacedKey{}).(*pacedBody); ok {
		body.allowMessage()
	}
	s.metrics.received.Inc()
	return s.server.checkSize(m)
}

func (s streamWith) SendMsg(m any) error {
	err := s.ServerStream.SendMsg(m)
	if err == nil {
		s.metrics.sent.Inc()
	}
	return err
}

// checkSize applies the cluster's current limit to a message. gRPC's own limit cannot change while it serves, so it
// is the largest that the cluster can choose. The error is the one that gRPC returns.
func (s *Server) checkSize(message any) error {
	m, _ := message.(proto.Message)
	if size, limit := proto.Size(m), s.messageLimit(); size > limit {
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", size, limit)
	}
	return nil
}
