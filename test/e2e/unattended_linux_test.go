package e2e

import (
	"bufio"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/wait"
)

// background starts prime with the given outputs. It is killed when the test ends, or takes too long.
func background(t *testing.T, stdout, stderr *os.File, args ...string) *exec.Cmd {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, program(t, "prime"), args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return cmd
}

func newPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	_ = r.SetReadDeadline(time.Now().Add(2 * time.Minute))
	return r, w
}

// readUntil reads lines until one has the text.
func readUntil(t *testing.T, lines *bufio.Scanner, text string) {
	t.Helper()
	for lines.Scan() {
		if strings.Contains(lines.Text(), text) {
			return
		}
	}
	t.Fatalf("no line has %q: %v", text, lines.Err())
}

func runningCluster(t *testing.T) *cluster {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	c := newCluster(t, filepath.Join(t.TempDir(), "c"), "--readers", "any")
	c.start(1, 2, 3, 4)
	return c
}

// The follower and the scheduler work, and end, while their log is a full pipe.
func TestBlockedLogStopsNoCommand(t *testing.T) {
	c := runningCluster(t)
	_, full := newPipe(t)
	fill(t, full)

	key := filepath.Join(t.TempDir(), "reader.key")
	must(t, "clients", "keygen", key)
	stream, out := newPipe(t)
	follower := background(t, out, full, "follow", "--log-level=debug", "--cluster", filepath.Join(c.dir, "cluster.toml"),
		"--key", key)
	must(t, "submit", "--dir", c.folder(1), "an update")
	readUntil(t, bufio.NewScanner(stream), "an update")
	_ = follower.Process.Signal(syscall.SIGTERM)
	if err := follower.Wait(); err != nil {
		t.Errorf("prime follow: %v", err)
	}

	done := filepath.Join(c.dir, "done")
	scheduler := background(t, full, full, "rejuvenate", "--dir", c.dir, "--once", "--command",
		`head -c 2000000 /dev/zero && touch "$PRIME_DIR/../done"; exit 7`)
	if err := scheduler.Wait(); scheduler.ProcessState.ExitCode() != 1 {
		t.Errorf("prime rejuvenate: %v", err)
	}
	if _, err := os.Stat(done); err != nil {
		t.Errorf("the command has not finished: %v", err)
	}
}

// Without the scheduler, no time limit would apply to its command.
func TestCommandEndsWithTheScheduler(t *testing.T) {
	c := runningCluster(t)
	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGKILL} {
		log, w := newPipe(t)
		scheduler := background(t, w, w, "rejuvenate", "--dir", c.dir, "--once", "--command",
			`trap 'touch "$PRIME_DIR/../cleaned"; exit' TERM; sh -c 'echo begun; exec sleep 600'`)
		readUntil(t, bufio.NewScanner(log), "begun")
		ended := make(chan error, 1)
		go func() { ended <- scheduler.Wait() }()
		wait.Until(t, "the scheduler has ended", func() bool { // the first SIGINT waits for the turn
			_ = scheduler.Process.Signal(signal)
			return len(ended) > 0
		})
		wait.Until(t, "the command has cleaned up", func() bool { return os.Remove(filepath.Join(c.dir, "cleaned")) == nil })
	}
}

// A daemon that the command starts keeps its log after the scheduler's end. The command leads a session, so it has no
// terminal at which it could wait for a password.
func TestCommandMayLeaveADaemon(t *testing.T) {
	c := runningCluster(t)
	c.sh("mkfifo resume")
	log, w := newPipe(t)
	scheduler := background(t, w, w, "rejuvenate", "--dir", c.dir, "--once", "--command",
		`[ "$(cut -d ' ' -f 6 /proc/$$/stat)" = $$ ] && echo own session; timeout 120 cat "$PRIME_DIR/../resume" & exit 7`)
	_, _ = scheduler.Wait(), w.Close()
	c.sh("timeout 60 sh -c 'echo still running >resume'")
	text, err := io.ReadAll(log)
	if err != nil || !strings.Contains(string(text), "own session\n") || !strings.Contains(string(text), "still running") {
		t.Errorf("%v\n%s", err, text)
	}
}
