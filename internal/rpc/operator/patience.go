package operator

import (
	"context"
	"errors"
	"io"
	"time"
)

// progressKey is the context key of the function that a Conn calls whenever smallFrame more bytes have arrived.
type progressKey struct{}

// WithPatience is context.WithTimeout, except that the time begins again after each 64 KiB of an answer, and whenever
// the caller calls renew. A large document can take many seconds on a slow or paced uplink. One answer still has to
// arrive within two minutes. When the time is over, the cause of the context is context.DeadlineExceeded.
func WithPatience(parent context.Context, patience time.Duration) (ctx context.Context, renew, cancel func()) {
	ctx, end := context.WithCancelCause(parent)
	timer := time.AfterFunc(patience, func() { end(context.DeadlineExceeded) })
	renew = func() { timer.Reset(patience) }
	return context.WithValue(ctx, progressKey{}, renew), renew, func() {
		timer.Stop()
		end(nil)
	}
}

// readAnswer fills text, and reports the progress to a context of WithPatience.
func readAnswer(ctx context.Context, in io.Reader, text []byte) error {
	renew, _ := ctx.Value(progressKey{}).(func())
	for ; renew != nil && len(text) > smallFrame; text = text[smallFrame:] {
		if _, err := io.ReadFull(in, text[:smallFrame]); err != nil {
			return err
		}
		renew()
	}
	_, err := io.ReadFull(in, text)
	return err
}

// contextError is ctx.Err, but reports the end of the patience as a timeout.
func contextError(ctx context.Context) error {
	if errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return ctx.Err()
}
