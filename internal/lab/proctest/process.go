package proctest

import (
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/chans"
)

// Timeout is the default limit of a command or a wait. It ends a failed test, and does not measure speed.
const Timeout = 5 * time.Minute

// loggedLines is the number of a process's last lines that a failed test logs.
const loggedLines = 60

// Process is a program that a test has started. The methods named Wait... can fail that test, so only its goroutine
// may call them. The others are safe for concurrent use.
type Process struct {
	*procs.Process
	Stdin   io.WriteCloser // a pipe to the process; nil if the command had its own standard input
	Timeout time.Duration  // of each wait; initially [Timeout]

	t      testing.TB
	output output
}

// Start starts a command. It captures standard output and standard error, except where the command already has a
// writer. When the test ends, it kills the process, and logs the last lines if the test has failed.
func Start(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := TryStart(t, cmd)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// TryStart is [Start] for other goroutines than the test's, and for commands that the system may refuse.
func TryStart(t testing.TB, cmd *exec.Cmd) (p *Process, err error) {
	p = &Process{Timeout: Timeout, t: t}
	p.output.grown = make(chan struct{}, 1)
	if cmd.Stdout == nil {
		cmd.Stdout = &p.output
	}
	if cmd.Stderr == nil {
		cmd.Stderr = &p.output
	}
	if cmd.Stdin == nil {
		if p.Stdin, err = cmd.StdinPipe(); err != nil {
			return nil, err
		}
	}
	if p.Process, err = procs.Spawn(cmd, nil); err != nil {
		return nil, err
	}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() && p.Output() != "" {
			t.Logf("last output of %s:\n%s", p, p.tail())
		}
	})
	return p, nil
}

// String returns the command line, without the program's directory.
func (p *Process) String() string {
	return strings.Join(append([]string{filepath.Base(p.Cmd.Path)}, p.Cmd.Args[1:]...), " ")
}

// Kill kills the process and waits until it has ended. If it leads a process group, as it does by default, Kill also
// kills its children, which would keep the output open.
func (p *Process) Kill() {
	if p.Running() && p.Cmd.SysProcAttr.Setpgid {
		_ = syscall.Kill(-p.Cmd.Process.Pid, syscall.SIGKILL)
	}
	p.Process.Kill()
}

// WaitExit waits until the process has ended. It returns the exit code, or -1 if a signal ended the process.
func (p *Process) WaitExit() int {
	p.t.Helper()
	select {
	case <-p.Ended():
	case <-time.After(p.Timeout):
		p.t.Fatalf("%s did not end within %v", p, p.Timeout)
	}
	return p.Cmd.ProcessState.ExitCode()
}

// WaitOutput waits until ok accepts the captured output. It fails the test if the process ends first.
// It does not poll, so that a test can inject a fault at the step that a line announces.
func (p *Process) WaitOutput(what string, ok func(output string) bool) {
	p.t.Helper()
	timeout := time.After(p.Timeout)
	for cause := ""; !ok(p.Output()); {
		if cause != "" {
			p.t.Fatalf("%s: %s: missing output: %s", p, cause, what)
			return
		}
		select {
		case <-p.output.grown:
		case <-p.Ended():
			cause = p.Cmd.ProcessState.String()
		case <-timeout:
			cause = "timed out after " + p.Timeout.String()
		}
	}
}

// WaitText waits until the output contains a text.
func (p *Process) WaitText(text string) {
	p.t.Helper()
	p.WaitOutput(text, func(output string) bool { return strings.Contains(output, text) })
}

// WaitLines is [Process.WaitOutput] for complete lines. It returns the lines that ok accepted.
func (p *Process) WaitLines(what string, ok func(lines []string) bool) (lines []string) {
	p.t.Helper()
	p.WaitOutput(what, func(string) bool {
		lines = p.Lines()
		return ok(lines)
	})
	return lines
}

// WaitLine waits until the process has printed exactly this line.
func (p *Process) WaitLine(want string) {
	p.t.Helper()
	p.WaitLines("the line "+want, func(lines []string) bool { return slices.Contains(lines, want) })
}

// WaitReady waits until every process has printed the line "ready". A replica prints it when it has replayed its log,
// passed the check for lost state, and is connected to a quorum. A cluster has started only when all its replicas are
// ready: one that is still starting counts as a fault.
func WaitReady(all ...*Process) {
	for _, p := range all {
		p.t.Helper()
		p.WaitLine("ready")
	}
}

// Output returns the output that has been captured so far.
func (p *Process) Output() string {
	p.output.mu.Lock()
	defer p.output.mu.Unlock()
	return p.output.text.String()
}

// Capture returns the writer behind [Process.Output], for a test that relays the output itself.
func (p *Process) Capture() io.Writer { return &p.output }

// Lines returns the complete lines of [Process.Output], without their newlines. The caller must not modify them.
func (p *Process) Lines() []string {
	o := &p.output
	o.mu.Lock()
	defer o.mu.Unlock()
	for {
		line, _, complete := strings.Cut(o.text.String()[o.split:], "\n")
		if !complete {
			return slices.Clip(o.lines)
		}
		o.lines, o.split = append(o.lines, strings.Clone(line)), o.split+len(line)+1
	}
}

// tail returns the last lines, shortened. After a crash, it returns the lines that begin with the cause instead.
func (p *Process) tail() string {
	lines := strings.Split(strings.TrimSpace(p.Output()), "\n")
	first := max(0, len(lines)-loggedLines)
	if crash := slices.IndexFunc(lines[:first], func(line string) bool {
		return strings.HasPrefix(line, "panic: ") || strings.HasPrefix(line, "fatal error: ")
	}); crash >= 0 {
		first = crash
	}
	lines = lines[first:min(len(lines), first+loggedLines)]
	for i, line := range lines {
		lines[i] = line[:min(len(line), 500)]
	}
	return strings.Join(lines, "\n")
}

// output collects the text that a process prints.
type output struct {
	grown chan struct{} // wakes the test after a write

	mu    sync.Mutex
	text  strings.Builder
	lines []string
	split int // the number of bytes of text that lines covers
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	chans.Wake(o.grown)
	return o.text.Write(b)
}
