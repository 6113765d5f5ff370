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
	"github.com/primebft/prime/internal/sys/shell"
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
	t.Parallel()
	c := newCluster(t)
	c.Start(1, 2, 3, 4)
	return c
}

// The follower and the scheduler work, and end, while their log is a full pipe.
func TestBlockedLogStopsNoCommand(t *testing.T) {
	c := runningCluster(t)
	_, full := newPipe(t)
	fill(t, full)

	stream, out := newPipe(t)
	follower := background(t, out, full, "follow", "--log-level=debug",
		"--cluster", filepath.Join(c.Dir, "cluster.toml"), "--key", c.ClientKey())
	must(t, "submit", "--dir", c.Dir, "an update")
	readUntil(t, bufio.NewScanner(stream), "an update")
	_ = follower.Process.Signal(syscall.SIGTERM)
	if err := follower.Wait(); err != nil {
		t.Errorf("prime follow: %v", err)
	}

	done := filepath.Join(c.Dir, "done")
	scheduler := background(t, full, full, "rejuvenate", "--dir", c.Dir, "--once", "--command",
		`head -c 2000000 /dev/zero && touch "$PRIME_DIR/../done"; exit 7`)
	if err := scheduler.Wait(); scheduler.ProcessState.ExitCode() != 1 {
		t.Errorf("prime rejuvenate: %v", err)
	}
	if _, err := os.Stat(done); err != nil {
		t.Errorf("the command has not finished: %v", err)
	}
}

// A second signal or a crash does not leave a machine half cleaned, and the command keeps its log.
func TestCommandOutlivesTheScheduler(t *testing.T) {
	c := runningCluster(t)
	c.sh("mkfifo resume")
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		log, w := newPipe(t)
		lines := bufio.NewScanner(log)
		scheduler := background(t, w, w, "rejuvenate", "--dir", c.Dir, "--once", "--timeout", "2m", "--command",
			`echo begun; read -r word <"$PRIME_DIR/../resume"; echo "$word"`)
		readUntil(t, lines, "begun")
		ended := make(chan error, 1)
		go func() { ended <- scheduler.Wait() }()
		wait.Until(t, "the scheduler has ended", func() bool { // the first SIGTERM waits for the turn
			_ = scheduler.Process.Signal(signal)
			return len(ended) > 0
		})
		c.sh("timeout 60 sh -c 'echo finished >resume'")
		readUntil(t, lines, "finished")
	}
}

// The command leads a process group in the scheduler's session, so it has the same terminal. It also has the
// scheduler's descriptors, and an empty input.
func TestCommandInheritsSessionAndDescriptors(t *testing.T) {
	c := runningCluster(t)
	const command = `cut -d ' ' -f 6 /proc/$$/stat >&3; readlink /proc/$$/fd/0 >&9; ` +
		`[ "$(cut -d ' ' -f 5 /proc/$$/stat)" = $$ ] && echo leader >&4; exit 7`
	c.sh(shell.Command(program(t, "prime"), "rejuvenate", "--dir", c.Dir, "--once", "--command", command) +
		` 3>session 4>group 9>input || true`)
	c.sh(`cut -d ' ' -f 6 /proc/$$/stat | cmp - session && grep -x leader group && grep -x /dev/null input`)
}

// A daemon that the command starts keeps its log after the scheduler's end.
func TestCommandMayLeaveADaemon(t *testing.T) {
	c := runningCluster(t)
	c.sh("mkfifo resume")
	log, w := newPipe(t)
	scheduler := background(t, w, w, "rejuvenate", "--dir", c.Dir, "--once", "--command",
		`timeout 120 cat "$PRIME_DIR/../resume" & exit 7`)
	_, _ = scheduler.Wait(), w.Close()
	c.sh("timeout 60 sh -c 'echo still running >resume'")
	text, err := io.ReadAll(log)
	if err != nil || !strings.Contains(string(text), "still running") {
		t.Errorf("%v\n%s", err, text)
	}
}
