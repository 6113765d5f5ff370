package front

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	epb "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errCatchingUp = status.Error(codes.Unavailable, "prime-etcd: the frontend is catching up")

// lifecycle is the phase of a frontend: catching up, serving, or draining.
type lifecycle struct {
	caughtUp   atomic.Bool
	draining   context.Context // is done from the start of Shutdown
	startDrain context.CancelFunc
}

func (l *lifecycle) init() {
	l.draining, l.startDrain = context.WithCancel(context.Background())
}

// notServing returns the reason why new clients should use another frontend, or nil.
func (l *lifecycle) notServing() error {
	switch {
	case l.draining.Err() != nil:
		return rpctypes.ErrGRPCStopped
	case !l.caughtUp.Load():
		return errCatchingUp
	}
	return nil
}

// Ready starts serving calls. Call it when the store has caught up, if the options have CatchingUp.
func (s *Server) Ready() {
	s.standing.stalled.Store(false) // catching up ends with a barrier
	s.caughtUp.Store(true)
	s.upkeep.serve()
}

// isEndless reports whether a stream lasts until the client ends it.
func isEndless(info *grpc.StreamServerInfo) bool {
	return info.IsClientStream || info.FullMethod == epb.Election_Observe_FullMethodName ||
		strings.HasPrefix(info.FullMethod, healthService)
}

// untilDrain returns a context that ends with ErrGRPCStopped as its cause when the drain starts.
func (l *lifecycle) untilDrain(parent context.Context) (ctx context.Context, release func()) {
	ctx, end := context.WithCancelCause(parent)
	stop := context.AfterFunc(l.draining, func() { end(rpctypes.ErrGRPCStopped) })
	return ctx, func() {
		stop()
		end(nil)
	}
}

// Shutdown drains the frontend, and then closes it. It closes the ports, tells clients to go elsewhere, and answers
// the calls in flight for up to the request timeout. Watches and lease renewal streams end at once with Unavailable,
// so that their clients resume at another frontend.
func (s *Server) Shutdown() error {
	ctx, cancel := context.WithTimeout(s.life, s.limits.request)
	defer cancel()
	s.store.StopServing()
	s.port.StopAccepting()
	var stopping sync.WaitGroup
	stopping.Go(s.grpc.GracefulStop)
	stopping.Go(s.sharedGRPC.GracefulStop)
	stopping.Go(func() { _ = s.http1.Shutdown(ctx) }) // Close ends the connections that remain
	stopping.Go(func() { _ = s.http2.Shutdown(ctx) })
	s.startDrain()
	s.running.Go(func() {
		stopping.Wait()
		cancel()
	})
	<-ctx.Done()
	return s.Close()
}

// Close ends all connections, and waits until no call uses the store. Clients see what they see of a member that has
// stopped, and continue at another frontend.
func (s *Server) Close() error {
	s.port.Close()
	s.end()
	// The listeners are closed already, which is the only error that these can return.
	_ = s.http1.Close()
	_ = s.http2.Close()
	if s.inner != nil {
		_ = s.inner.Close()
	}
	s.grpc.Stop()
	s.sharedGRPC.Stop()
	s.behindHTTP.Stop()
	s.running.Wait()
	return nil
}
