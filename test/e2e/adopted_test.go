package e2e

import (
	"path/filepath"
	"strings"
	"testing"
)

// A change without edits updates an operator's directory, and prints the differences only to standard error.
func TestOperatorUpdatesOutdatedFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	c, outdated := forgetful(t, "durable", "digest"), t.TempDir()
	c.start(1, 2, 3, 4)
	copyInto(t, outdated, c.folder(1), "cluster.toml", "operators.toml")
	change := []string{"change", "--operator-key", filepath.Join(c.dir, "operator.key"), "--yes", "--dir"}
	if r := prime(t, nil, append(change, c.folder(1), "name=other")...); r.code != 0 {
		t.Fatalf("exit %d\n%s%s", r.code, r.out, r.err)
	}
	for _, differs := range []bool{true, false} {
		r := prime(t, nil, append(change, outdated)...)
		if r.code != 0 || strings.Contains(r.err, "→ other") != differs || !strings.HasPrefix(r.out, "nothing to change") {
			t.Errorf("differences expected: %v; exit %d\n%s%s", differs, r.code, r.out, r.err)
		}
	}
}
