package proctest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// SparseFile replaces a file by one of 100 GiB that uses no disk space.
func SparseFile(t testing.TB, path string) string {
	t.Helper()
	_ = os.Remove(path) // it may be read-only
	err := os.MkdirAll(filepath.Dir(path), 0o700)
	if err == nil {
		err = os.WriteFile(path, nil, 0o600)
	}
	if err == nil {
		err = os.Truncate(path, 100<<30)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// RefusesOversized runs a command in dir, with 1 GiB of memory and an endless standard input. The command must fail
// with a message that has the name of a file, and a limit such as "4 MiB".
func RefusesOversized(t testing.TB, dir, file, limit string, command ...string) {
	t.Helper()
	cmd := exec.Command("sh", append([]string{"-c", `ulimit -d 1048576 && exec "$@" </dev/zero`, "sh"}, command...)...)
	cmd.Dir = dir
	p := Start(t, cmd)
	code, output := p.WaitExit(), p.Output()
	if code <= 0 || strings.Contains(output, "goroutine ") || !strings.Contains(output, file) ||
		!strings.Contains(output, limit) {
		t.Errorf("%s: exit code %d, want a refusal of %s at %s:\n%.600s", command[1:], code, file, limit, output)
	}
}
