package remote

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/unixsock"
)

// errOlderReplica ends a connection whose Attach was refused, perhaps because the replica is of release 1.9.
var errOlderReplica = errors.New("the replica may not support the extended Attach")

// connect conducts one conversation. With a replica of release 1.9, it falls back to an Attach that gets no Rules
// frames. A later replica must never receive that Attach, or the application would miss a raise of the protocol
// version. So it is sent on a connection that was open before the refusal, and would have ended with that process.
func (s *session) connect(ctx context.Context, dir, name string) error {
	attempt := func() error {
		sock, err := unixsock.Dial(ctx, dir, name)
		if err != nil {
			return err
		}
		return s.converse(ctx, sock, true)
	}
	if err := attempt(); err != errOlderReplica {
		return err
	}
	spare, err := unixsock.Dial(ctx, dir, name)
	if err != nil {
		return err
	}
	if err := attempt(); err != errOlderReplica {
		_ = spare.Close()
		return err
	}
	return s.converse(ctx, spare, false)
}

// tickMillis returns appsocket.Attach.Tick for an application.
func tickMillis(a app.Application) uint32 {
	t, ok := a.(app.Ticker)
	if !ok || t.TickInterval() <= 0 {
		return 0
	}
	return uint32(min(max(t.TickInterval(), time.Second).Milliseconds(), math.MaxUint32))
}

// setRules handles a Rules frame.
func (w *wire) setRules(body []byte) error {
	r, err := appsocket.ParseRules(body)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	w.rules = int(r.Version)
	return nil
}
