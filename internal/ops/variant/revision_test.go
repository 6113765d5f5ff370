package variant

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// TestRevision: a variant says what it was built from, also when that is a tree with changes or one that nobody keeps.
func TestRevision(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git: make test-all runs it")
	}
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("git is not installed")
	}
	t.Setenv("GIT_CONFIG_GLOBAL", filepath.Join(t.TempDir(), "none")) // hooks and signatures of whoever runs this
	dir := module(t)
	must := func(args ...string) string {
		t.Helper()
		out, err := git(t.Context(), dir, args...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if r := readRevision(t.Context(), dir); r.Hash != "" || r.Why == "" {
		t.Errorf("without version control: %+v", r)
	}
	must("init", "-q")
	if r := readRevision(t.Context(), dir); r.Hash != "" || r.Why == "" {
		t.Errorf("an archive in somebody's repository: %+v", r)
	}
	must("add", ".")
	must("-c", "user.name=x", "-c", "user.email=x@example.org", "commit", "-qm", "first")
	head := must("rev-parse", "HEAD")
	if r := readRevision(t.Context(), dir); r != (Revision{Hash: head}) || len(head) < 40 {
		t.Errorf("a clone: %+v, want %s", r, head)
	}
	write(t, filepath.Join(dir, "small", "more.go"), "package main\n")
	if r := readRevision(t.Context(), dir); r != (Revision{Hash: head, Modified: true}) {
		t.Errorf("with a new file: %+v", r)
	}
}
