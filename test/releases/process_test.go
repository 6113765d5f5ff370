package releases

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/procs"
)

// patience is how long a test waits for something that has to happen.
const patience = 5 * time.Minute

// process is a program that runs on, and the lines that it has printed.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	in    interface{ Close() error } // its standard input
	ended chan struct{}

	mu    sync.Mutex
	rest  []byte // of a line that has not ended
	lines []string
	grown chan struct{} // closed when there are more
}

// spawn starts a program, which is killed when the test ends if it still runs.
func spawn(t *testing.T, command ...string) *process {
	t.Helper()
	p := &process{t: t, cmd: procs.Child(exec.CommandContext(t.Context(), command[0], command[1:]...)),
		ended: make(chan struct{}), grown: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = p, p
	in, err := p.cmd.StdinPipe()
	if err == nil {
		err = p.cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	p.in = in
	go func() {
		defer close(p.ended)
		_ = p.cmd.Wait()
	}()
	t.Cleanup(func() {
		<-p.ended
		if !t.Failed() {
			return
		}
		t.Logf("%s said at last:", p.cmd)
		all := p.said()
		for _, line := range all[max(0, len(all)-10):] {
			t.Logf("%.300s", line)
		}
	})
	return p
}

// Write takes what the process prints.
func (p *process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rest = append(p.rest, b...)
	for {
		line, rest, whole := bytes.Cut(p.rest, []byte("\n"))
		if !whole {
			break
		}
		p.lines, p.rest = append(p.lines, string(line)), rest
	}
	close(p.grown)
	p.grown = make(chan struct{})
	return len(b), nil
}

// said is the lines so far. Nobody changes them.
func (p *process) said() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lines
}

// until waits for what the process prints, and returns it.
func (p *process) until(what string, ok func(lines []string) bool) []string {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), patience)
	defer cancel()
	lines, found := p.wait(ctx, ok)
	if !found {
		p.t.Fatalf("%s: waited in vain for: %s", p.cmd, what)
	}
	return lines
}

// wait waits for what the process prints until it ends, and reports whether that came.
func (p *process) wait(ctx context.Context, ok func(lines []string) bool) ([]string, bool) {
	for over := false; ; {
		p.mu.Lock()
		lines, grown := p.lines, p.grown
		p.mu.Unlock()
		if ok(lines) {
			return lines, true
		}
		if over {
			return nil, false
		}
		select {
		case <-grown:
		case <-p.ended:
			over = true
		case <-ctx.Done():
			over = true
		}
	}
}

// exit waits for the end and returns the exit code, -1 if the process was killed.
func (p *process) exit() int {
	p.t.Helper()
	select {
	case <-p.ended:
		return p.cmd.ProcessState.ExitCode()
	case <-time.After(patience):
		p.t.Fatalf("%s does not end", p.cmd)
		return 0
	}
}

// prime runs a command of a release's program to its end, and returns its standard output.
func (r *release) prime(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c := exec.CommandContext(ctx, r.program(t, "prime"), args...)
	var errs strings.Builder
	c.Stderr = &errs
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", c, err, out, errs.String())
	}
	return string(out)
}

// program is the path of one of a release's programs.
func (r *release) program(t *testing.T, name string) string {
	t.Helper()
	r.need(t)
	return filepath.Join(r.bin, name)
}
