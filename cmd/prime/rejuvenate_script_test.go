package main

import (
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/primebft/prime/internal/ops/rejuvenate"
)

// The output reaches its end only when the command's background child has ended too.
func TestTimeoutEndsTheCommandAndItsChildren(t *testing.T) {
	t.Parallel()
	output, input, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	timeout := errors.New("timeout")
	ctx, cancel := context.WithCancelCause(t.Context())
	rest := make(chan []byte)
	go func() {
		_, _ = output.Read(make([]byte, 1)) // the child has started
		cancel(timeout)
		text, _ := io.ReadAll(output)
		rest <- text
	}()
	script := turnScript{command: "(echo; sleep 60; echo survived) & wait", dir: t.TempDir(), output: input}
	if err := script.run(ctx, rejuvenate.Replica{}); !errors.Is(err, timeout) {
		t.Errorf("got %v, want the cause of the timeout", err)
	}
	input.Close()
	if text := <-rest; len(text) > 0 {
		t.Errorf("the child has written %q after the timeout", text)
	}
}
