package front

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

var errSlowClient = status.Error(codes.Unavailable, "prime-etcd: stream closed: the client read its responses too "+
	"slowly; try again, from a host with a faster connection to the frontend")

// inTurn runs f when it is the caller's turn. It waits for that no longer than for any request.
func (s *Server) inTurn(ctx context.Context, t *turns, f func() error) error {
	limited, cancel := context.WithTimeout(ctx, s.limits.request)
	defer cancel()
	err := t.do(limited, f)
	if err == nil {
		return nil
	}
	return whoseTimeout(ctx, limited, err)
}

// sendWithin sends a response of a stream, or fails after a timeout. The handler must then return, because only the
// end of the call interrupts gRPC's Send.
func sendWithin[R any](timeout time.Duration, send func(R) error, response R) error {
	done := make(chan error, 1)
	go func() { done <- send(response) }()
	select {
	case err := <-done:
		return err
	case <-time.After(timeout):
		return errSlowClient
	}
}
