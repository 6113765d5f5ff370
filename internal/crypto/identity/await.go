package identity

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/internal/sys/secret"
)

// ErrSilent says that a device does not answer.
var ErrSilent = errors.New("it does not answer")

// deviceTime is how long a device may take for one thing: longer than its program may, which says more.
const deviceTime = programTime + 15*time.Second

// await waits for a device until ctx ends. What the system does for a device cannot always be ended: a driver that
// hangs keeps a goroutine, and a process, for as long as that lasts. Nobody else waits for it.
func await[T any](ctx context.Context, at string, ask func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	ctx, cancel := context.WithTimeout(ctx, deviceTime)
	defer cancel()
	answered := make(chan answer, 1)
	go func() {
		value, err := ask()
		answered <- answer{value, err}
	}()
	select {
	case a := <-answered:
		return a.value, secret.Error(a.err) // the device's name may contain a PIN or a password
	case <-ctx.Done():
		select {
		case <-answered:
		case <-time.After(time.Second): // to end the helper program, before this process exits
		}
		var none T
		return none, fmt.Errorf("device %s: %w: %w", secret.Redact(at), ErrSilent, ctx.Err())
	}
}
