package releases

import (
	"context"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/lab/proctest"
)

// patience is how long a test waits for something that has to happen.
const patience = 5 * time.Minute

// spawn starts a command line.
func spawn(t *testing.T, command ...string) *proctest.Process {
	t.Helper()
	p := proctest.Start(t, exec.Command(command[0], command[1:]...))
	p.Timeout = patience
	return p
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
	// Without --wait, the tests ask for a status only to read it.
	if err != nil && !strings.HasPrefix(errs.String(), "prime: not healthy: ") {
		t.Fatalf("%s: %v\n%s%s", c, err, out, errs.String())
	}
	return string(out)
}
