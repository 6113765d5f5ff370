package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/sys/shell"
)

// timedOut ends a command after its first line, and returns its later output.
func timedOut(t *testing.T, command string, grace time.Duration) string {
	output, input, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()
	timeout := errors.New("timeout")
	ctx, cancel := context.WithCancelCause(t.Context())
	rest := make(chan []byte)
	go func() {
		_, _ = output.Read(make([]byte, 1))
		cancel(timeout)
		text, _ := io.ReadAll(output)
		rest <- text
	}()
	script := turnScript{command: command, dir: t.TempDir(), output: input, grace: grace}
	if err := script.run(ctx, rejuvenate.Replica{}); !errors.Is(err, timeout) {
		t.Errorf("got %v, want the cause of the timeout", err)
	}
	input.Close()
	return string(<-rest)
}

func TestTimeoutLetsTheCommandCleanUp(t *testing.T) {
	t.Parallel()
	rest := timedOut(t, "trap 'echo cleaned; exit' TERM; sh -c 'echo; exec sleep 60'", time.Minute)
	if !strings.Contains(rest, "cleaned") {
		t.Errorf("the trap has not run: %q", rest)
	}
}

// The command and its child ignore SIGTERM. Each holds the FIFO open for as long as it lives.
func TestTimeoutEndsTheCommandAndItsChildren(t *testing.T) {
	t.Parallel()
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	written := make(chan []byte)
	go func() {
		text, _ := os.ReadFile(fifo)
		written <- text
	}()
	timedOut(t, "trap '' TERM; exec 4>"+shell.Command(fifo)+"; (echo; sleep 60; echo survived >&4) & wait", 0)
	if text := <-written; len(text) > 0 {
		t.Errorf("the child has written %q after the timeout", text)
	}
}
