//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// mainVariable makes the test binary run main, instead of the tests.
const mainVariable = "LOCKSERVICE_TEST_MAIN"

func TestCallFailsIfRefused(t *testing.T) {
	cluster, keys := newCrashCluster(t.Context(), t, 1<<20), t.TempDir()
	for _, c := range []struct {
		key, request, status string
		exit                 int
	}{
		{"alice", "get printer", "free", 0},
		{"alice", "acquire printer 1h", "ok", 0},
		{"bob", "acquire printer 1h", "busy", 1},
		{"bob", "get printer", "held", 0},
		{"bob", "release printer 1", "not-holder", 1},
		{"bob", "acquire printer", "invalid", 1},
	} {
		cmd := exec.CommandContext(t.Context(), must(os.Executable()), "call",
			filepath.Join(cluster.dir, "r1", "cluster.toml"), filepath.Join(keys, c.key), c.request)
		cmd.Env = append(os.Environ(), mainVariable+"=1")
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != c.exit || !strings.Contains(string(out), `"status":"`+c.status+`"`) {
			t.Errorf("%s: got %s, %v; want %s and exit status %d", c.request, out, err, c.status, c.exit)
		}
	}
	if got := exitStatus(encode(reply{Status: "full"})); got != 1 {
		t.Errorf("full: exit status %d, want 1", got)
	}
}
