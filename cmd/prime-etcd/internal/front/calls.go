package front

import (
	"context"
	"time"
	"unicode/utf8"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/tap"
)

// sent is the first value of one name in a call's metadata.
func sent(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[0]
	}
	return ""
}

func (s *Server) storeHasEnded() bool {
	select {
	case <-s.store.Done():
		return true
	default:
		return false
	}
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
func (s *Server) admit(ctx context.Context) (needsLeader bool, err error) {
	if arrived, ok := ctx.Value(arrivalKey{}).(func()); ok {
		arrived()
	}
	needsLeader = sent(ctx, rpctypes.MetadataRequireLeaderKey) == rpctypes.MetadataHasLeader
	switch {
	case s.calls.Add(1) > int64(s.limits.calls):
		err = rpctypes.ErrGRPCRequestTooManyRequests
	case s.storeHasEnded():
		err = rpctypes.ErrGRPCStopped
	case !utf8.ValidString(sent(ctx, rpctypes.MetadataClientAPIVersionKey)):
		err = rpctypes.ErrGRPCInvalidClientAPIVersion
	case needsLeader && !s.standing.hasLeader():
		err = rpctypes.ErrGRPCNoLeader
	}
	return needsLeader, err
}

func (s *Server) aroundCall(
	ctx context.Context, request any, info *grpc.UnaryServerInfo, serve grpc.UnaryHandler,
) (response any, err error) {
	m, began := s.metrics.begin(ctx, "unary", info.FullMethod), time.Now()
	defer s.calls.Add(-1)
	if _, err = s.admit(ctx); err == nil {
		response, err = serve(ctx, request)
	}
	err = outward(err)
	s.logRefusal(ctx, info.FullMethod, err)
	m.end(err, began)
	return response, err
}

func (s *Server) aroundStream(
	service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, serve grpc.StreamHandler,
) error {
	m, began := s.metrics.begin(stream.Context(), "stream", info.FullMethod), time.Now()
	defer s.calls.Add(-1)
	ctx := lasting(stream.Context())
	needsLeader, err := s.admit(ctx)
	if err == nil {
		if needsLeader {
			var release func()
			ctx, release = s.standing.whileLeader(ctx)
			defer release()
		}
		err = serve(service, streamWith{stream, ctx})
		if context.Cause(ctx) == rpctypes.ErrGRPCNoLeader {
			err = rpctypes.ErrGRPCNoLeader
		}
	}
	err = outward(err)
	s.logRefusal(ctx, info.FullMethod, err)
	m.end(err, began)
	return err
}

type streamWith struct {
	grpc.ServerStream
	ctx context.Context
}

func (s streamWith) Context() context.Context { return s.ctx }
