package proctest

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/procs"
)

// Result describes a command that has ended.
type Result struct {
	Code     int    // the exit code, or -1 after a signal
	Out, Err string // standard output and standard error

	t       testing.TB
	command string
}

// Run runs a command to its end. It fails the test if the command cannot start, or exceeds [Timeout].
func Run(t testing.TB, cmd *exec.Cmd) Result {
	t.Helper()
	return RunWithin(t, Timeout, cmd)
}

// RunWithin is [Run] with another timeout.
func RunWithin(t testing.TB, timeout time.Duration, cmd *exec.Cmd) Result {
	t.Helper()
	var stdout, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	started, err := procs.Spawn(cmd, nil)
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{Process: started}
	limit := time.AfterFunc(timeout, p.Kill)
	<-p.Ended()
	r := Result{cmd.ProcessState.ExitCode(), stdout.String(), stderr.String(), t, p.String()}
	if !limit.Stop() {
		t.Fatalf("timed out after %v: %v", timeout, r)
	}
	return r
}

// String returns the command line, the exit code and the output.
func (r Result) String() string {
	return fmt.Sprintf("%s: exit code %d\n%s%s", r.command, r.Code, r.Out, r.Err)
}

// Check returns an error with [Result.String], unless the exit code is 0.
func (r Result) Check() error {
	if r.Code != 0 {
		return errors.New(r.String())
	}
	return nil
}

// Must returns the standard output, and fails the test unless the exit code is 0.
func (r Result) Must() string {
	r.t.Helper()
	if r.Code != 0 {
		r.t.Fatalf("%v", r)
	}
	return r.Out
}

// Decode parses a command's JSON output, or fails the test.
func Decode[T any](t testing.TB, text string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return v
}
