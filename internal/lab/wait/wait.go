// Package wait lets tests wait for a condition, in real or in virtual time.
package wait

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Timeout is how long a test waits for something that must happen. It ends a failed test, and does not measure speed.
const Timeout = 2 * time.Minute

// maxPause is the longest pause between two checks. The first pauses are shorter.
const maxPause = 32 * time.Millisecond

// T is the part of testing.TB that this package needs.
type T interface {
	Helper()
	Fatal(args ...any)
}

// Poll calls check until it returns nil. If ctx ends first, the error wraps the cause and the last error of check.
func Poll(ctx context.Context, check func() error) error {
	for pause := time.Millisecond; ; pause = min(2*pause, maxPause) {
		ended := context.Cause(ctx) // read first, so that there is another check after a pause of the machine
		err := check()
		if err == nil {
			return nil
		}
		if ended != nil {
			return fmt.Errorf("%w: %w", ended, err)
		}
		time.Sleep(pause)
	}
}

// For calls check until it returns nil. After [Timeout], it fails the test with the last error.
func For(t T, check func() error) {
	t.Helper()
	Within(t, Timeout, check)
}

// Within is [For] with another timeout, for work that can take longer, such as the transfer of a large state.
func Within(t T, timeout time.Duration, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeoutCause(context.Background(), timeout, fmt.Errorf("timed out after %v", timeout))
	defer cancel()
	if err := Poll(ctx, check); err != nil {
		t.Fatal(err)
	}
}

// Until is [For] with a fixed message. what completes "waiting until ...".
func Until(t T, what string, condition func() bool) {
	t.Helper()
	unmet := errors.New("waiting until " + what)
	For(t, func() error {
		if condition() {
			return nil
		}
		return unmet
	})
}
