package releases

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/lab/proctest"
)

// patience is how long a test waits for something that has to happen.
const patience = proctest.Timeout

// spawn starts a command line.
func spawn(t *testing.T, command ...string) *proctest.Process {
	t.Helper()
	return proctest.Start(t, exec.Command(command[0], command[1:]...))
}

// prime runs a command of a release's program to its end, and returns its standard output.
func (r *release) prime(t *testing.T, args ...string) string {
	t.Helper()
	result := r.run(t, "prime", args...)
	if strings.HasPrefix(result.Err, "prime: not healthy: ") { // without --wait, the tests only read a status
		return result.Out
	}
	return result.Must()
}

// run runs one of a release's programs to its end.
func (r *release) run(t *testing.T, program string, args ...string) proctest.Result {
	t.Helper()
	return proctest.Run(t, exec.Command(r.program(t, program), args...))
}
