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
	} else if !strings.Contains(err.Error(), "prompt at the terminal") {
		t.Errorf("%q does not name a prompt as a possible cause", err)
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

// A prompt at the terminal stops the command in the same way.
func TestTimeoutLetsAStoppedCommandCleanUp(t *testing.T) {
	t.Parallel()
	rest := timedOut(t, "trap 'echo cleaned; exit' TERM; sh -c 'kill -STOP $PPID; echo; exec sleep 60'", 20*time.Second)
	if !strings.Contains(rest, "cleaned") {
		t.Errorf("the trap has not run: %q", rest)
	}
}

// The guard's input ends without a word, as it does when the scheduler is killed, and the deadline has passed.
func TestDeadlineHoldsWithoutTheScheduler(t *testing.T) {
	t.Parallel()
	g, err := startGuard(io.Discard, time.Now().Add(-time.Second), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer g.release()
	cmd := g.command(t.Context(), "exec sleep 60")
	if err := errors.Join(cmd.Start(), g.control.Close()); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGTERM {
		t.Errorf("got %v, want an end by SIGTERM", err)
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
